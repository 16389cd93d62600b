"""Runs the managers' commands on nodes over SSH."""
