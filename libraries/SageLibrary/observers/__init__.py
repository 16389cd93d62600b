"""Observers that run during a test. They record Ray's state, host stalls, leftovers on the nodes and a timeline."""
