"""Runs the bundled workloads on the cluster, and collects their requests."""
