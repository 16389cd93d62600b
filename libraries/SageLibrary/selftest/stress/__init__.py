"""Stress and soak testing: random operations, parallel callers, a model of the cluster, and leak detection."""
