"""The commands that install Debian packages, as advice gives them."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable

from sage_cli.data import get_bundled_path

SERVER_PACKAGES = frozenset({"openssh-server"})
"""The packages of servers that only a lab's nodes run. Plain apt would also start them on this machine."""


def format_install_command(
    packages: Iterable[str], *, servers: Collection[str] = SERVER_PACKAGES, use_sudo: bool = False
) -> str:
    """Return a shell command that installs the packages, and neither starts nor enables those in ``servers``.

    Recommended packages are left out, because they include network services: Vagrant recommends an NFS server.
    """
    names = sorted(set(packages))
    script = get_bundled_path("provision/controller/install-servers.sh")
    steps = (
        (["apt-get", "install", "--no-install-recommends"], [name for name in names if name not in servers]),
        (["bash", str(script)], [name for name in names if name in servers]),
    )
    sudo = ["sudo"] if use_sudo else []
    return " && ".join(shlex.join([*sudo, *command, *selected]) for command, selected in steps if selected)
