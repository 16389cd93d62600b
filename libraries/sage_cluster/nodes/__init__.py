"""Starts, stops and queries Ray on nodes by running commands over SSH."""
