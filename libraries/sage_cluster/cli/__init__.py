"""The command `sage-cluster`: exit status 0 when all went well, 1 when something failed, 2 for wrong usage."""

import sage_cli.linux_only  # noqa: F401 - exits off Linux
from sage_cluster.cli.main import main

__all__ = ["main"]
