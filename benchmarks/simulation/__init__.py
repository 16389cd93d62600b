"""Simulated nodes, implemented as SSH servers that run in one process and reply to sage-cluster's commands."""
