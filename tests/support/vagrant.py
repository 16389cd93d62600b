"""Runs and kills Vagrant in a checkout, and reads what a private libvirtd has."""

import shutil
import subprocess
import time
from pathlib import Path

from sage_lab.vagrant_project import VagrantProject

POOL = Path("/var/lib/libvirt/images")
MACHINES = ("head", "worker-1")


def virsh(command, *, check=True):
    argv = ["virsh", "--quiet", "--connect", "qemu:///system", command]
    return subprocess.run(argv, capture_output=True, text=True, check=check, timeout=120).stdout


def list_leftovers():
    disks = [path.name for path in POOL.iterdir() if path.name.startswith(("vagrant-", "mine_"))]
    return sorted([*virsh("list --all --name; net-list --all --name").split(), *disks])


class Checkout:
    def __init__(self, root):
        self.root = root
        self.project = VagrantProject(root / ".vagrant")
        self.process = None

    @property
    def output(self):
        return (self.root / "log").read_text()

    def start(self, *words):
        with (self.root / "log").open("w") as log:
            self.process = subprocess.Popen(
                ["vagrant", *words], cwd=self.root, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def run(self, *words, status=0):
        self.start(*words)
        assert self.process.wait(180) == status, self.output
        return self.output

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def wait_until(self, condition):
        deadline = time.monotonic() + 180
        while not condition():
            assert (self.process.poll() is None and time.monotonic() < deadline) or condition(), self.output
            time.sleep(0.005)

    def is_waiting_for_guests(self):
        return all(f"{name}: Waiting for domain" in self.output for name in MACHINES)

    def up(self):
        self.start("up")
        self.finish_up()

    def finish_up(self):
        """End `vagrant up` where it would wait for the guests, and check that the machines are whole.

        They are paused then: the plugin takes seconds for each look at a running machine without an address.
        """
        self.wait_until(self.is_waiting_for_guests)
        self.kill()
        settings = self.project.read_settings()
        for name in MACHINES:
            xml = virsh(f"dumpxml {self.project.read_machine_ids()[name]}")
            assert "<domain type='qemu' id=" in xml, "it does not run"
            virsh(f"suspend {settings['name']}_{name}")
            assert xml.count("<disk ") == xml.count("<interface ") == 2
            for role in ("control", "cluster"):
                assert f"network='{settings['name']}_{role}'" in xml
                assert f"'{settings[role]}.1'" in virsh(f"net-dumpxml {settings['name']}_{role}")

    def delete_records(self):
        shutil.rmtree(self.project.state_directory)
