"""Converts the cluster files of other tools into a configuration, one module for each format."""
