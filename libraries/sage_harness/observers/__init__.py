"""Observers that run during a test.

They record Ray's state, pauses of the host machine, resources leaked on the nodes, and a timeline of node states.
"""
