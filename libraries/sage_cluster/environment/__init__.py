"""Managed environments: Python and Ray, resolved on the controller and installed on nodes that have neither."""
