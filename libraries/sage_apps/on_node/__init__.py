"""Programs that run on the nodes; they need only Python's standard library and Ray."""
