"""The managers' warnings about systemd-logind, on a full machine: each is given when logind does that harm."""

from __future__ import annotations

import pytest

from sage_cluster import ClusterManager, ConfigManager
from sage_lab import Lab, Topology
from sage_lab.doctor.vm import check_user_mode_linux
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

CONFIGURE = """
mkdir -p /etc/systemd/logind.conf.d
printf '%s\\n' '[Login]' UserStopDelaySec=0 "$@" >/etc/systemd/logind.conf.d/test.conf
systemctl unmask systemd-logind
systemctl restart systemd-logind
"""
SECONDS = 60


@pytest.fixture(scope="module")
def machine():
    if not (uml := check_user_mode_linux()).good:
        pytest.skip(f"{uml.found}: {uml.fix}")
    lab = Lab.up(Topology(workers=0), name="t-logout", provider="uml")
    try:
        with lab.entered():
            yield lab
    finally:
        lab.down()


def as_root(machine, script, *arguments):
    done = machine.run("head", ["sh", "-ec", script, "sh", *arguments], user="root", timeout=SECONDS)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def configure(machine, *settings, pam):
    as_root(machine, CONFIGURE, *settings)
    as_root(machine, 'echo "UsePAM $1" >/etc/ssh/sshd_config.d/00-test.conf; systemctl restart ssh', pam)


def operate(machine, operation, **options):
    """Run an operation of the managers, and log out."""
    config = ConfigManager(machine.config_path)
    config.set("recovery.enabled", False)
    manager = ClusterManager(config)
    try:
        result = getattr(manager, operation)(**options)
    finally:
        manager.close()
    assert result.success, result.message
    return result.message + repr(result)


def test_ray_ends_at_logout_as_the_warning_says_and_its_advice_helps(machine):
    def has_raylet():
        return bool(as_root(machine, "pgrep -x raylet || true"))

    def state_of_user():
        return as_root(machine, "loginctl show-user sage --property State --value")

    configure(machine, "KillUserProcesses=yes", pam="yes")
    assert "add sage to KillExcludeUsers" in operate(machine, "start_cluster", dry_run=True)
    assert "add sage to KillExcludeUsers" in operate(machine, "start_cluster")
    wait_for(has_raylet, False, SECONDS)

    configure(machine, "KillUserProcesses=yes", "KillExcludeUsers=root sage", pam="yes")
    assert "logind" not in operate(machine, "start_cluster")
    wait_for(state_of_user, "closing", SECONDS)  # logged out, with processes left
    assert "already" in operate(machine, "start_cluster")
    operate(machine, "stop_cluster")


def test_shared_memory_goes_at_logout_as_the_warning_says_and_its_advice_helps(machine):
    def log_in_and_out():
        as_root(machine, "setpriv --reuid sage touch /dev/shm/mine")
        as_root(machine, "systemd-run --wait --uid sage --property PAMName=login true")
        wait_for(lambda: as_root(machine, "loginctl list-sessions --no-legend"), "", SECONDS)

    configure(machine, "RemoveIPC=yes", pam="no")
    assert "loginctl enable-linger sage" in operate(machine, "start_cluster", dry_run=True)
    log_in_and_out()
    wait_for(lambda: "mine" in as_root(machine, "ls /dev/shm"), False, SECONDS)

    as_root(machine, "loginctl enable-linger sage")
    assert "logind" not in operate(machine, "start_cluster", dry_run=True)
    log_in_and_out()
    assert "mine" in as_root(machine, "ls /dev/shm")
