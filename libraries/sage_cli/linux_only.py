"""Exits with a clear message on systems other than Linux. Commands import this before imports that would fail."""

import sys

if not sys.platform.startswith("linux"):
    sys.exit(f"Linux is required, but this is {sys.platform}: run the command on a Linux machine, such as the head")
