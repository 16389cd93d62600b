"""Runs commands that start, stop and query Ray on nodes, over SSH."""
