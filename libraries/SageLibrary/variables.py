"""A Robot variable file for suites outside this repository.

It sets ``${SAGE_RESOURCES}`` to the directory that contains the standard resource files.
"""

from sage_cli.data import get_bundled_path

__all__ = ["SAGE_RESOURCES"]

SAGE_RESOURCES = str(get_bundled_path("resources"))
