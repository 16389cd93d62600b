"""Sends requests to a user's Ray Serve application under faults, and judges the answers."""
