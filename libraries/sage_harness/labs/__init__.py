"""Chooses, claims, supplies and keeps the lab of a test run."""
