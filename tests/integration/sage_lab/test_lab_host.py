"""A lab on a user's own machine: missing capabilities, a logout, and a tool that has moved to a new environment."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
import venv
from importlib.metadata import version
from pathlib import Path

import psutil
import pytest

from sage_lab import Lab, LabError, sweep
from sage_lab.faults import active, heal_all, inject
from sage_lab.faults.lease import LEDGER_KIND
from sage_lab.ledger import Ledger
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

SAGE_LAB = [sys.executable, "-m", "sage_lab.cli"]
NODE = "worker-2"


@pytest.mark.parametrize("command", ["up", "up --provider uml", "up --provider compose", "doctor", "status", "down"])
def test_root_without_capabilities_is_told_which(lab, command):
    name = lab.name if command in {"status", "down"} else f"t-caps-{os.getpid()}"
    argv = ["setpriv", "--bounding-set=-sys_admin,-net_admin", "--inh-caps=-all", *SAGE_LAB, *command.split()]
    result = subprocess.run(argv, env={**os.environ, "SAGE_LAB": name}, capture_output=True, text=True, check=False)
    output = " ".join((result.stdout + result.stderr).split())
    assert result.returncode == 1
    assert output.count("CAP_SYS_ADMIN") == output.count("CAP_NET_ADMIN") == 1
    assert "Traceback" not in output
    assert "modprobe overlay" not in output


def test_a_user_without_sudo_is_told_that_the_lab_is_root_s(lab):
    # The modules are loaded first, because this user may be unable to read the checkout.
    program = "import os, sage_lab.lab; os.setuid(65534); sage_lab.lab.Lab.attach()"
    environ = {**os.environ, "SAGE_LAB": lab.name, "HOME": "/nonexistent"}
    result = subprocess.run(
        [sys.executable, "-c", program], env=environ, capture_output=True, text=True, check=False, cwd="/"
    )
    assert f"the lab {lab.name} belongs to root" in result.stderr


def find_leases(lab):
    entries = [entry.target.split() for entry in Ledger(lab.directory).read_entries() if entry.kind == LEDGER_KIND]
    return [psutil.Process(int(pid)) for pid, _, fault in entries if fault in {one.id for one in active(lab)}]


@pytest.mark.parametrize("kind", ["frozen", "power cut", "isolated"])
def test_a_logout_leaves_no_fault(lab, kind):
    argv = [*SAGE_LAB, "faults", "inject", kind, NODE, "--for", "10m", "--name", lab.name]
    terminal, device = os.openpty()
    try:
        with psutil.Popen(argv, stdout=device, stderr=device) as command:
            os.close(device)
            with os.fdopen(terminal, "rb") as screen:
                assert b"took effect" in screen.readline()
            session = [command, *find_leases(lab)]
            for signal_number in (signal.SIGTERM, signal.SIGHUP) * 3:
                for parent in session:
                    with contextlib.suppress(psutil.NoSuchProcess):
                        for process in [parent, *parent.children()]:
                            process.send_signal(signal_number)
                with contextlib.suppress(psutil.TimeoutExpired):
                    command.wait(0.03)
        assert active(lab) == []
        lab.check_ready()
    finally:
        heal_all(lab)


def test_a_lease_that_is_terminated_heals_first(lab):
    with inject(lab, "frozen", NODE) as fault:
        (lease,) = find_leases(lab)
        lease.terminate()
        lease.send_signal(signal.SIGHUP)
        wait_for(lambda: not fault.active)
        lab.check_ready()


def test_a_lab_from_another_environment_is_manageable_until_that_is_removed():
    name = f"t-env-{os.getpid()}"
    with tempfile.TemporaryDirectory() as directory:
        environment = Path(directory, "old")
        venv.create(environment, symlinks=True)
        packages = Path(sysconfig.get_path("purelib", vars={"base": environment}))
        (packages / "first.pth").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n")
        (packages / "ray.py").touch()  # the nodes see only this environment, and `up` checks that they import Ray
        (environment / "bin" / "ray").symlink_to(Path(sys.prefix, "bin", "ray"))
        try:
            subprocess.run([environment / "bin/python", *SAGE_LAB[1:], "up", "--workers=0", "--name", name], check=True)
            lab = Lab.attach(name)
            assert inject(lab, "port taken", "head", port=7777).heal() > 0
            assert lab.offer_ray(version("ray")) == str(environment)
            shutil.rmtree(environment)
            with pytest.raises(LabError, match="removed after the lab was built") as caught:
                inject(lab, "port taken", "head", port=7777)
            assert caught.value.where == str(environment)
        finally:
            sweep(name)
