"""Receives a deployed project from the controller, and installs it on this node."""
