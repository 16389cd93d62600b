"""Imports every module that registers a cleanup function. `Ledger.undo` calls these functions to remove a lab."""

from sage_lab.faults import lease, undo
from sage_lab.machine import cgroups, mounts
from sage_lab.providers.compose import engine
from sage_lab.providers.container import network
from sage_lab.providers.vagrant import libvirt
from sage_lab.providers.vagrant import undo as _libvirt_undo  # noqa: F401 - it registers its handlers

__all__ = ["cgroups", "engine", "lease", "libvirt", "mounts", "network", "undo"]
