"""Observes an unmodified application from outside: its components, output and lost work."""
