"""Puts an application's files, packages and secrets on the nodes, and removes them."""
