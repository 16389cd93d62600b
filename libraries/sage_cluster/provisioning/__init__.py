"""Gives a node the environment and the release that the cluster's record names, before Ray starts there."""
