"""The `sage-cluster` command.

The exit status is 0 on success, 1 on failure and 2 for a usage error.
"""

import sage_cli.linux_only  # noqa: F401 - exits unless the system is Linux
from sage_cluster.cli.main import main

__all__ = ["main"]
