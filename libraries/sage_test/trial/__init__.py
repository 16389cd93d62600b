"""Generates the suite of `sage-test try` and `sage-test explore`."""
