"""Exits with one message off Linux. A command imports this first, because its other imports would fail there."""

import sys

if not sys.platform.startswith("linux"):
    sys.exit(f"Linux is required, but this is {sys.platform}: run the command on a Linux machine, such as the head")
