"""Checks the Linux capabilities that a lab needs, which root lacks in an ordinary container."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from sage_lab.errors import NotRootError

SYS_ADMIN, NET_ADMIN = "CAP_SYS_ADMIN", "CAP_NET_ADMIN"
LAB_CAPABILITIES = (SYS_ADMIN, NET_ADMIN)
PRIVILEGED_CONTAINER_ADVICE = (
    "run it on the host, or in a privileged container: 'docker run --privileged', "
    "or '\"privileged\": true' in devcontainer.json"
)
_BIT_BY_CAPABILITY = {SYS_ADMIN: 21, NET_ADMIN: 12}  # linux/capability.h


def list_missing_capabilities(needed: Sequence[str] = LAB_CAPABILITIES) -> list[str]:
    """Return those of the needed capabilities that this process does not have."""
    status_lines = Path("/proc/self/status").read_text(encoding="utf-8", errors="replace").splitlines()
    effective_set = int(next(line.split()[1] for line in status_lines if line.startswith("CapEff:")), 16)
    return [name for name in needed if not effective_set >> _BIT_BY_CAPABILITY[name] & 1]


def require_capabilities(action: str, needed: Sequence[str] = LAB_CAPABILITIES) -> None:
    """Raise NotRootError unless this process, which must be root, has the needed capabilities."""
    if missing_capabilities := list_missing_capabilities(needed):
        raise NotRootError(
            f"{action} needs {' and '.join(missing_capabilities)}, which root lacks here",
            where="this machine",
            fix=PRIVILEGED_CONTAINER_ADVICE,
        )
