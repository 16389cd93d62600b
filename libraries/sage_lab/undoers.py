"""Import all modules that define cleanup functions, so that the functions are registered for `Ledger.undo`."""

from sage_lab.faults import lease, undo
from sage_lab.machine import cgroups, mounts
from sage_lab.providers.compose import engine
from sage_lab.providers.container import network
from sage_lab.providers.vagrant import libvirt

__all__ = ["cgroups", "engine", "lease", "libvirt", "mounts", "network", "undo"]
