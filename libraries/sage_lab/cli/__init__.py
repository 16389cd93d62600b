"""The command `sage-lab`."""

from sage_lab.cli.main import main

__all__ = ["main"]
