"""A variable file for suites outside of this repository: ``${SAGE_RESOURCES}`` has the standard resource files."""

from sage_cli.data import shipped

__all__ = ["SAGE_RESOURCES"]

SAGE_RESOURCES = str(shipped("resources"))
