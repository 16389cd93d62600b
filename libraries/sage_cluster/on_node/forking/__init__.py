"""Runs in the launcher, and starts Ray's Python daemons as forks of one process that has imported Ray.

Ray's own code decides which daemons to start. The launcher replaces only the calls that would execute them
(`daemons.py`), by requests to a fork server that ends with `ray start`. A raylet executes its agents itself and watches
those pids, so it gets two small stand-ins (`agents.py`).
"""
