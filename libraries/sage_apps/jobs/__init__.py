"""Runs a user's job under faults, and judges each run."""
