"""Observers of a running test: Ray's state, stalls of this machine, residue on the nodes, and the timeline."""
