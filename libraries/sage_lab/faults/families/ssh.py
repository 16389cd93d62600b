"""SSH faults, which affect both links of a node. ``Lab.run`` does not depend on that SSH server."""

from __future__ import annotations

import math
import time

from sage_lab.faults.kinds import BRIEFLY, AtRandom, Family, Kind, Option, Plan
from sage_lab.faults.means import OnNode, Probe
from sage_lab.faults.on_node.environment_faults import MovedAside
from sage_lab.faults.on_node.ssh_faults import ChangedHostKey, FullSshd, NoSshd, StrangeSshd
from sage_lab.lab import Lab
from sage_lab.machine import commands
from sage_lab.providers import Capability
from sage_lab.providers.sshd import banner

AUTHORIZED_KEYS = "/home/sage/.ssh/authorized_keys"
_PATIENCE = 1.0
_LOGIN = 10.0
_TRIES = 2
_TURNED_AWAY = ("Connection closed by", "Connection reset by", "Not allowed at this time", "Exceeded MaxStartups")
"""The errors that different OpenSSH clients print when the server has no free login slot."""


def _fails_by(expected: type[OSError]) -> Probe:
    """Return a probe that expects this error when it reads the SSH banner over the control link."""

    def look(lab: Lab, node: str, _: Plan) -> str:
        try:
            lab.inside(lambda: banner(lab.node(node).control_address, _PATIENCE))
        except expected:
            return ""
        except OSError as error:
            return f"the SSH server fails otherwise: {error!r}"
        return "the SSH server sends its banner"

    return look


def _login(lab: Lab, node: str, timeout: float = _LOGIN) -> tuple[int, str]:
    """Log in as the cluster's user with the lab's key, and return ssh's exit status and stderr."""
    options = ["-o", "BatchMode=yes", "-o", f"ConnectTimeout={math.ceil(timeout)}"]
    argv = ["ssh", "-F", str(lab.ssh_config_path), *options, node, "true"]
    done = lab.inside(lambda: commands.try_run(argv, timeout=timeout))
    return done.returncode, done.stderr.strip()


def _login_fails(text: str) -> Probe:
    def look(lab: Lab, node: str, _: Plan) -> str:
        code, output = _login(lab, node)
        return "" if code != 0 and text in output else f"a login ended with {code}: {output or 'no output'}"

    return look


def _login_works(lab: Lab, node: str, _: Plan) -> str:
    code, output = _login(lab, node)
    return "" if code == 0 else f"a login ended with {code}: {output}"


def _login_is_slow(lab: Lab, node: str, plan: Plan) -> str:
    """Check that a login succeeds, but only after the requested delay."""
    began = time.monotonic()
    code, output = _login(lab, node, float(plan["seconds"]) + _LOGIN)
    took = time.monotonic() - began
    if code != 0:
        return f"a login ended with {code}: {output}"
    return "" if took >= float(plan["seconds"]) else f"a login took {took:.1f} s"


def _turns_away(lab: Lab, node: str, _: Plan) -> str:
    """Check that the server listens, but closes every connection before authentication."""
    for _try in range(_TRIES):
        code, output = _login(lab, node)
        if code == 0 or not any(text in output for text in _TURNED_AWAY):
            return f"a login ended with {code}: {output or 'no output'}"
    return ""


def _kind(name: str, does: str, means: OnNode, *options: Option, at_random: AtRandom | None = None) -> Kind:
    return Kind(name, Family.SSH, does, means, options, Capability.SSH_SERVER, at_random=at_random)


KINDS = (
    _kind(
        "sshd down",
        "Stops the SSH server; open connections stay up.",
        OnNode(
            NoSshd,
            effective_probe=_fails_by(ConnectionRefusedError),
            recovered_probe=_login_works,
        ),
        at_random=BRIEFLY,
    ),
    _kind(
        "key refused",
        "Makes the SSH server reject the key of the cluster's user.",
        OnNode(
            MovedAside,
            {"path": AUTHORIZED_KEYS},
            effective_probe=_login_fails("Permission denied"),
            recovered_probe=_login_works,
            lasts=True,
        ),
    ),
    _kind(
        "host key changed",
        "Replaces the SSH server's host key.",
        OnNode(
            ChangedHostKey,
            effective_probe=_login_fails("Host key verification failed"),
            recovered_probe=_login_works,
            lasts=True,
        ),
    ),
    _kind(
        "banner silent",
        "Accepts SSH connections but never sends a banner.",
        OnNode(
            StrangeSshd,
            {"manner": "silent"},
            effective_probe=_fails_by(TimeoutError),
            recovered_probe=_login_works,
        ),
    ),
    _kind(
        "connections reset",
        "Resets SSH connections as soon as they are established.",
        OnNode(
            StrangeSshd,
            {"manner": "reset"},
            effective_probe=_fails_by(ConnectionResetError),
            recovered_probe=_login_works,
        ),
        at_random=BRIEFLY,
    ),
    _kind(
        "slow login",
        "Delays the SSH server's banner.",
        OnNode(StrangeSshd, {"manner": "slow"}, effective_probe=_login_is_slow, recovered_probe=_login_works),
        Option("seconds", 5.0, "the delay", least=0.1, most=600),
    ),
    _kind(
        "too many sessions",
        "Occupies all login slots, so that the SSH server refuses new connections.",
        OnNode(
            FullSshd,
            effective_probe=_turns_away,
            recovered_probe=_login_works,
            lasts=True,
        ),
    ),
)
