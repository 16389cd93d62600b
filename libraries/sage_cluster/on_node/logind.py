"""Whether systemd-logind would harm a Ray that is started from this SSH session: see logind.conf(5)."""

from __future__ import annotations

import os
import pwd
import re
import subprocess
from pathlib import Path

from sage_cluster.on_node.environment import run

SEATS_DIRECTORY = Path("/run/systemd/seats")
OWN_GROUPS = Path("/proc/self/cgroup")
LINGERING = Path("/var/lib/systemd/linger")
QUERY = (
    "busctl",
    "get-property",
    "org.freedesktop.login1",
    "/org/freedesktop/login1",
    "org.freedesktop.login1.Manager",
)
PROPERTIES = ("KillUserProcesses", "KillOnlyUsers", "KillExcludeUsers", "RemoveIPC")
QUERY_SECONDS = 5.0
FIRST_ORDINARY_USER = 1000


def logout_warnings() -> list[str]:
    """Warn if a logout would harm Ray. Empty without logind, or if it does not answer."""
    if not SEATS_DIRECTORY.is_dir():
        return []
    try:
        user = pwd.getpwuid(os.geteuid())
        answers = run([*QUERY, *PROPERTIES], {}, QUERY_SECONDS).stdout.splitlines()
        is_in_session = bool(re.search(r"/session-\w+\.scope", OWN_GROUPS.read_text()))
        is_lingering = (LINGERING / user.pw_name).exists()
    except (OSError, KeyError, subprocess.TimeoutExpired):
        return []
    if len(answers) != len(PROPERTIES):
        return []
    kills, only, excluded, removes = answers
    name, quoted = user.pw_name, f'"{user.pw_name}"'
    is_spared = quoted in excluded or (not user.pw_uid and '"' not in excluded)
    is_killed = quoted in only if '"' in only else kills == "b true"
    if is_in_session and is_killed and not is_spared:
        return [
            "logind ends Ray when the SSH session that started it closes (KillUserProcesses); "
            f"add {name} to KillExcludeUsers in /etc/systemd/logind.conf"
        ]
    # Processes in a session keep their user logged in; without one, the end of any later login counts.
    if not is_in_session and removes == "b true" and user.pw_uid >= FIRST_ORDINARY_USER and not is_lingering:
        return [
            f"logind removes the shared memory of Ray's tasks when {name} logs out (RemoveIPC); "
            f"run 'loginctl enable-linger {name}'"
        ]
    return []
