"""Coordinates several controllers through the intent and the leases, stored on a few nodes (the witnesses)."""
