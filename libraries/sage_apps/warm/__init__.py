"""Keeps a lab, its packages and its cluster for the next run, with KEEP_LAB=warm."""
