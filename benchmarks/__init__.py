"""Benchmarks of the managers and the lab, compared with other tools: `python -m benchmarks`."""
