"""Simulated nodes: SSH servers in a single process that answer the managers' requests."""
