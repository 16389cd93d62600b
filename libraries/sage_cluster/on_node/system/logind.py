"""Detects systemd-logind settings that would break Ray when the user logs out. See logind.conf(5)."""

from __future__ import annotations

import os
import pwd
import re
import subprocess
from pathlib import Path

from sage_cluster.on_node.system.environment import run

SEATS_DIRECTORY = Path("/run/systemd/seats")
PROC_CGROUP_PATH = Path("/proc/self/cgroup")
LINGER_DIR = Path("/var/lib/systemd/linger")
LOGIND_QUERY_COMMAND = (
    "busctl",
    "get-property",
    "org.freedesktop.login1",
    "/org/freedesktop/login1",
    "org.freedesktop.login1.Manager",
)
LOGIND_PROPERTIES = ("KillUserProcesses", "KillOnlyUsers", "KillExcludeUsers", "RemoveIPC")
QUERY_TIMEOUT_SECONDS = 5.0
FIRST_REGULAR_UID = 1000
REMOVE_IPC_WARNING = (
    "logind removes the shared memory of Ray's tasks when {name} logs out (RemoveIPC); "
    "run 'loginctl enable-linger {name}'"
)


def get_logout_cleanup_warnings() -> list[str]:
    """Return a warning if systemd-logind would kill Ray or delete its shared memory at logout.

    Returns an empty list if logind is not running or does not answer.
    """
    if name := os.environ.get("SAGE_CLUSTER_REMOVE_IPC"):  # the host's answer, for a program in a container
        return [REMOVE_IPC_WARNING.format(name=name)]
    return _query_logind() if SEATS_DIRECTORY.is_dir() else []


def _query_logind() -> list[str]:
    try:
        user = pwd.getpwuid(os.geteuid())
        property_values = run(
            [*LOGIND_QUERY_COMMAND, *LOGIND_PROPERTIES], {}, QUERY_TIMEOUT_SECONDS
        ).stdout.splitlines()
        is_in_login_session = bool(re.search(r"/session-\w+\.scope", PROC_CGROUP_PATH.read_text()))
        is_linger_enabled = (LINGER_DIR / user.pw_name).exists()
    except (OSError, KeyError, subprocess.TimeoutExpired):
        return []
    if len(property_values) != len(LOGIND_PROPERTIES):
        return []
    kill_user_processes_setting, kill_only_users_setting, kill_exclude_users_setting, remove_ipc_setting = (
        property_values
    )
    name, quoted_name = user.pw_name, f'"{user.pw_name}"'
    is_exempt_from_kill = quoted_name in kill_exclude_users_setting or (
        not user.pw_uid and '"' not in kill_exclude_users_setting
    )
    is_killed_at_logout = (
        quoted_name in kill_only_users_setting
        if '"' in kill_only_users_setting
        else kill_user_processes_setting == "b true"
    )
    if is_in_login_session and is_killed_at_logout and not is_exempt_from_kill:
        return [
            "logind ends Ray when the SSH session that started it closes (KillUserProcesses); "
            f"add {name} to KillExcludeUsers in /etc/systemd/logind.conf"
        ]
    # Processes inside a login session keep their user logged in. If Ray is outside one, the end of any later login
    # counts as a logout.
    if (
        not is_in_login_session
        and remove_ipc_setting == "b true"
        and user.pw_uid >= FIRST_REGULAR_UID
        and not is_linger_enabled
    ):
        return [REMOVE_IPC_WARNING.format(name=name)]
    return []
