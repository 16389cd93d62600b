"""Exits the program with a clear message if this module is imported on a system other than Linux.

Import it before any module that would fail to load on other systems.
"""

import sys

if not sys.platform.startswith("linux"):
    sys.exit(f"Linux is required, but this is {sys.platform}: run the command on a Linux machine, such as the head")
