"""Installs and removes a systemd service that starts at boot.

The service is a system unit if the user is root, and a user unit otherwise.
"""

from __future__ import annotations

import os
import pwd
import subprocess
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record.cluster_files import write_private_file_atomically
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.system.environment import run
from sage_cluster.on_node.waiting import wait_until

if TYPE_CHECKING:
    from collections.abc import Sequence

SYSTEMD_RUNTIME_DIR = "/run/systemd/system"
"""This directory exists if systemd is the init process: sd_booted(3)."""
LINGER_DIR = "/var/lib/systemd/linger"
COMMAND_TIMEOUT_SECONDS = 60.0
UNIT_TEMPLATE = """\
# Written by 'sage-cluster supervisor install'; 'sage-cluster supervisor uninstall' removes it.
[Unit]
Description=Supervisor of a Ray cluster (sage-cluster)
After=network.target
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart={command}
Restart=always
RestartSec=2

[Install]
WantedBy={target}
"""


class SystemdError(CannotError):
    """The supervisor's service could not be set up or removed here; the message says why."""


def ensure_services_start_at_boot() -> None:
    """Ensure that this user's services can start at boot. Raises SystemdError, whose message gives the fix."""
    if not os.path.isdir(SYSTEMD_RUNTIME_DIR):
        raise SystemdError("systemd does not run here; let your init system run 'sage-cluster supervise --service'")
    if _is_root():
        return
    user = pwd.getpwuid(os.geteuid()).pw_name
    enable_linger_command = ["loginctl", "--no-ask-password", "enable-linger", user]
    if not (
        os.path.exists(f"{LINGER_DIR}/{user}")
        or not _run_and_get_error(enable_linger_command)
        or not _run_and_get_error(["sudo", "-n", *enable_linger_command])
    ):
        raise SystemdError(f"services of {user} do not start at boot here; run: sudo loginctl enable-linger {user}")
    problem = wait_until(
        lambda: _run_and_get_error(_build_systemctl_argv("show-environment")),
        time.monotonic() + COMMAND_TIMEOUT_SECONDS,
        lambda message: not message,
    )
    if problem:
        raise SystemdError(f"the systemd of user {user} does not answer: {problem}; install libpam-systemd")


def install_unit(unit: str, argv: Sequence[str]) -> str:
    """Write, enable and restart a systemd unit that runs ``argv``.

    Returns the journalctl command that shows the unit's log. Raises SystemdError.
    """
    boot_target = "multi-user.target" if _is_root() else "default.target"
    try:
        os.makedirs(os.path.dirname(_get_unit_path(unit)), exist_ok=True)
        write_private_file_atomically(
            _get_unit_path(unit),
            UNIT_TEMPLATE.format(command=" ".join(map(quote_exec_argument, argv)), target=boot_target),
        )
        os.chmod(_get_unit_path(unit), 0o644)
    except OSError as error:
        raise SystemdError(
            f"{_get_unit_path(unit)} cannot be written: {error.strerror}; correct that, then try again"
        ) from error
    for arguments in (["daemon-reload"], ["enable", unit], ["restart", unit]):
        _run_systemctl(*arguments)
    os.sync()  # The symlink that enables the unit must survive a power cut.
    return f"journalctl --{'unit' if _is_root() else 'user-unit'} {unit}"


def remove_unit(unit: str) -> bool:
    """Stop, disable and delete a systemd unit. Returns False if it does not exist. Raises SystemdError."""
    if not os.path.exists(_get_unit_path(unit)):
        return False
    _run_systemctl("disable", "--now", unit)
    with suppress(FileNotFoundError):
        os.unlink(_get_unit_path(unit))
    _run_systemctl("daemon-reload")
    return True


def quote_exec_argument(argument: str) -> str:
    """Quote an ExecStart argument so that systemd takes it literally. See "Command lines" in systemd.service(5)."""
    for character, escape_sequence in (("\\", "\\\\"), ('"', '\\"'), ("\n", "\\n"), ("%", "%%"), ("$", "$$")):
        argument = argument.replace(character, escape_sequence)
    return f'"{argument}"'


def _is_root() -> bool:
    return os.geteuid() == 0


def _get_unit_path(unit: str) -> str:
    return f"/etc/systemd/system/{unit}" if _is_root() else os.path.expanduser(f"~/.config/systemd/user/{unit}")


def _build_systemctl_argv(*arguments: str) -> list[str]:
    return ["systemctl", *([] if _is_root() else ["--user"]), *arguments]


def _run_systemctl(*arguments: str) -> None:
    if problem := _run_and_get_error(_build_systemctl_argv(*arguments)):
        raise SystemdError(
            f"'{' '.join(_build_systemctl_argv(*arguments))}' failed: {problem}; correct that, then try again"
        )


def _run_and_get_error(argv: Sequence[str]) -> str:
    """Run a command. Returns an error message if it fails, and "" if it succeeds."""
    # A login without PAM does not set XDG_RUNTIME_DIR, which locates the socket of the user's systemd.
    environ = {"XDG_RUNTIME_DIR": os.environ.get("XDG_RUNTIME_DIR") or f"/run/user/{os.geteuid()}"}
    try:
        result = run(argv, environ, COMMAND_TIMEOUT_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    return (result.stderr.strip() or f"status {result.returncode}") if result.returncode else ""
