"""Puts an application's packages, files and secrets on the nodes, and removes or keeps them afterwards."""
