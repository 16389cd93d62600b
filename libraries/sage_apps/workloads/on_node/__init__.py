"""Code that runs on the nodes. It uses only Python's standard library and Ray."""
