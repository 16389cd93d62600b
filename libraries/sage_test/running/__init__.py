"""Runs suites with console progress, plans them beforehand, and reruns failed tests."""
