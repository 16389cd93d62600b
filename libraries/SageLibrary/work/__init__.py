"""Workloads that run during faults: their history, whether Ray kept its promises, and how long they stalled."""
