"""Injects faults into the controller itself, with simulated nodes, and checks that no data is lost."""
