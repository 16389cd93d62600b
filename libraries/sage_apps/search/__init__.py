"""Searches for a fault that breaks an application or a workload."""
