"""Faults of a node's SSH server.

They affect connections over both the cluster network and the control network. ``Lab.run`` keeps working, because it
does not use this SSH server.
"""

from __future__ import annotations

import math
import time

from sage_lab.faults.kinds import SHORT_RANDOM_INJECTION, Family, Kind, Option, Plan, RandomInjectionSettings
from sage_lab.faults.means import NodeProbe, OnNodeInjector
from sage_lab.faults.on_node.environment_faults import MissingPath
from sage_lab.faults.on_node.ssh_faults import ChangedHostKey, MisbehavingSshd, SaturatedSshd, StoppedSshd
from sage_lab.lab import Lab
from sage_lab.machine import commands
from sage_lab.providers import Capability
from sage_lab.providers.sshd import read_banner

NODE_AUTHORIZED_KEYS_PATH = "/home/sage/.ssh/authorized_keys"
_SSH_BANNER_TIMEOUT_SECONDS = 1.0
_LOGIN_TIMEOUT_SECONDS = 10.0
_SATURATION_PROBE_LOGIN_COUNT = 2
_SSHD_SATURATED_MESSAGES = (
    "Connection closed by",
    "Connection reset by",
    "Not allowed at this time",
    "Exceeded MaxStartups",
)
"""The errors that different OpenSSH clients print when the server has too many unauthenticated connections."""


def _make_probe_expecting_banner_error(expected_error: type[OSError]) -> NodeProbe:
    """Return a probe that reads a node's SSH banner. The probe passes only if the read raises ``expected_error``.

    The banner is read over the control network.
    """

    def probe(lab: Lab, node: str, _: Plan) -> str:
        try:
            lab.inside(lambda: read_banner(lab.node(node).control_address, _SSH_BANNER_TIMEOUT_SECONDS))
        except expected_error:
            return ""
        except OSError as error:
            return f"the SSH server fails with a different error: {error!r}"
        return "the SSH server sends its banner"

    return probe


def _try_ssh_login(lab: Lab, node: str, timeout: float = _LOGIN_TIMEOUT_SECONDS) -> tuple[int, str]:
    """Log in as the cluster's user with the lab's key, and return ssh's exit status and stderr."""
    options = ["-o", "BatchMode=yes", "-o", f"ConnectTimeout={math.ceil(timeout)}"]
    argv = ["ssh", "-F", str(lab.ssh_config_path), *options, node, "true"]
    result = lab.inside(lambda: commands.run_unchecked(argv, timeout=timeout))
    return result.returncode, result.stderr.strip()


def _make_probe_expecting_login_error(expected_message: str) -> NodeProbe:
    def probe(lab: Lab, node: str, _: Plan) -> str:
        exit_status, output = _try_ssh_login(lab, node)
        return (
            ""
            if exit_status != 0 and expected_message in output
            else f"a login ended with {exit_status}: {output or 'no output'}"
        )

    return probe


def _why_login_fails(lab: Lab, node: str, _: Plan) -> str:
    exit_status, output = _try_ssh_login(lab, node)
    return "" if exit_status == 0 else f"a login ended with {exit_status}: {output}"


def _why_login_not_slow(lab: Lab, node: str, plan: Plan) -> str:
    """Log in over SSH. Return an error message if the login fails or takes less than the requested delay."""
    started_at = time.monotonic()
    exit_status, output = _try_ssh_login(lab, node, float(plan["seconds"]) + _LOGIN_TIMEOUT_SECONDS)
    login_seconds = time.monotonic() - started_at
    if exit_status != 0:
        return f"a login ended with {exit_status}: {output}"
    return "" if login_seconds >= float(plan["seconds"]) else f"a login took {login_seconds:.1f} s"


def _why_sshd_not_saturated(lab: Lab, node: str, _: Plan) -> str:
    """Return an error message unless the SSH server accepts each connection and closes it before authentication."""
    for _attempt in range(_SATURATION_PROBE_LOGIN_COUNT):
        exit_status, output = _try_ssh_login(lab, node)
        if exit_status == 0 or not any(text in output for text in _SSHD_SATURATED_MESSAGES):
            return f"a login ended with {exit_status}: {output or 'no output'}"
    return ""


def _define_ssh_fault(
    name: str,
    description: str,
    injector: OnNodeInjector,
    *options: Option,
    random_test_settings: RandomInjectionSettings | None = None,
) -> Kind:
    return Kind(name, Family.SSH, description, injector, options, Capability.SSH_SERVER, at_random=random_test_settings)


KINDS = (
    _define_ssh_fault(
        "sshd down",
        "Stops the SSH server; open connections stay up.",
        OnNodeInjector(
            StoppedSshd,
            effective_probe=_make_probe_expecting_banner_error(ConnectionRefusedError),
            recovered_probe=_why_login_fails,
        ),
        random_test_settings=SHORT_RANDOM_INJECTION,
    ),
    _define_ssh_fault(
        "key refused",
        "Makes the SSH server reject the key of the cluster's user.",
        OnNodeInjector(
            MissingPath,
            {"path": NODE_AUTHORIZED_KEYS_PATH},
            effective_probe=_make_probe_expecting_login_error("Permission denied"),
            recovered_probe=_why_login_fails,
            lasts=True,
        ),
    ),
    _define_ssh_fault(
        "host key changed",
        "Replaces the SSH server's host key.",
        OnNodeInjector(
            ChangedHostKey,
            effective_probe=_make_probe_expecting_login_error("Host key verification failed"),
            recovered_probe=_why_login_fails,
            lasts=True,
        ),
    ),
    _define_ssh_fault(
        "banner silent",
        "Accepts SSH connections but never sends a banner.",
        OnNodeInjector(
            MisbehavingSshd,
            {"manner": "silent"},
            effective_probe=_make_probe_expecting_banner_error(TimeoutError),
            recovered_probe=_why_login_fails,
        ),
    ),
    _define_ssh_fault(
        "connections reset",
        "Resets SSH connections as soon as they are established.",
        OnNodeInjector(
            MisbehavingSshd,
            {"manner": "reset"},
            effective_probe=_make_probe_expecting_banner_error(ConnectionResetError),
            recovered_probe=_why_login_fails,
        ),
        random_test_settings=SHORT_RANDOM_INJECTION,
    ),
    _define_ssh_fault(
        "slow login",
        "Delays the SSH server's banner.",
        OnNodeInjector(
            MisbehavingSshd,
            {"manner": "slow"},
            effective_probe=_why_login_not_slow,
            recovered_probe=_why_login_fails,
        ),
        Option("seconds", 5.0, "the delay", least=0.1, most=600),
    ),
    _define_ssh_fault(
        "too many sessions",
        "Occupies all login slots, so that the SSH server refuses new connections.",
        OnNodeInjector(
            SaturatedSshd,
            effective_probe=_why_sshd_not_saturated,
            recovered_probe=_why_login_fails,
            lasts=True,
        ),
    ),
)
