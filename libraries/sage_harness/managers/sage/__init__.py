"""The adapter behind ``resources/managers/sage.yaml``, which runs SAGE's own managers on a lab's head.

SAGE kills processes by name and empties directories, so none of its code runs on the controller: no build, no import.
"""
