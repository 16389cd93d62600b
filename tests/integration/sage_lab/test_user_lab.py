"""An ordinary user has a lab without root, and whatever ends it leaves nothing of it."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from sage_lab import Topology
from sage_lab.providers.uml.kernel import get_image_cache_directory
from sage_lab.providers.uml.provider import UmlProvider

pytestmark = [pytest.mark.lab, pytest.mark.smoke]

UID = 61_170
"""No user of this machine has it, so that all of its processes are the test's."""
NAME = "t-user"
SAGE_LAB = str(Path(sys.prefix) / "bin" / "sage-lab")
ON_A_USUAL_MACHINE = """
set -e
mount -t tmpfs tmpfs /mnt
mknod -m 666 /mnt/tun c 10 200
mount --bind /mnt/tun /dev/net/tun
case "$1" in /root/*)
    mkdir /mnt/python
    mount --bind "$1" /mnt/python
    mount -t tmpfs -o mode=755 tmpfs /root
    mkdir -p "$1"
    mount --bind /mnt/python "$1"
esac
umount --lazy /mnt
user="$0"
shift
exec setpriv --reuid "$user" --regid "$user" --clear-groups --inh-caps=-all "$@"
"""
"""Where users may make taps, as udev has it, and run the Python of this environment, also if it is root's own."""
WORK = """
import sys
from sage_lab import Lab, NodeStateError
lab = Lab.attach(sys.argv[1])
head = lab.node("head")
for end, state, go_on in ((head.freeze, "paused", head.thaw), (head.power_off, "stopped", head.power_on)):
    end()
    assert head.health().state == state, head.health()
    go_on()
    assert head.health().state == "running", head.health()
lab.enter()
assert lab.run("head", ["id", "-un"], user="sage").stdout == "sage\\n"
head.unplug()
assert not head.health().plugged
"""

ONE_AFTER_ANOTHER = """
import sys
from sage_lab import Lab, Topology
lab = Lab.up(Topology.of(workers=0), name=sys.argv[1])
lab.enter()
lab.down()
Lab.up(Topology.of(workers=0), name=sys.argv[1])
"""


@dataclass(frozen=True)
class User:
    """An ordinary user with a home directory."""

    home: Path

    @property
    def ledger(self) -> Path:
        return self.home / ".local/state/sage-lab" / NAME / "ledger.jsonl"

    def start(self, program: str, *arguments: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [*("unshare", "--mount", "sh", "-c", ON_A_USUAL_MACHINE, str(UID), sys.base_prefix), program, *arguments],
            env={**os.environ, "HOME": str(self.home), "SAGE_BOX_DIRECTORY": str(get_image_cache_directory())},
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def run(self, program: str, *arguments: str) -> str:
        """Run it to its end; it has to succeed."""
        process = self.start(program, *arguments)
        output, errors = process.communicate(timeout=300)
        assert process.returncode == 0, output + errors
        return output

    def lab(self, *arguments: str) -> str:
        return self.run(SAGE_LAB, *arguments)

    def traces(self) -> list[str]:
        """The user's processes, and the files of the user's labs."""
        found = [str(path) for path in (self.home / ".local/state").glob("*")]
        for directory in Path("/proc").glob("[0-9]*"):
            try:
                ended = (directory / "stat").read_text().rpartition(")")[2].split()[0] == "Z"
                if directory.stat().st_uid == UID and not ended:
                    found.append((directory / "cmdline").read_text().replace("\0", " "))
            except (FileNotFoundError, ProcessLookupError):
                continue
        return found


@pytest.fixture
def user(monkeypatch) -> Iterator[User]:
    monkeypatch.delenv("SAGE_LAB_PROVIDER", raising=False)  # these tests rely on the default for a user
    if missing := UmlProvider(NAME, Path("/nonexistent"), Topology.of(0)).describe_missing_files():
        pytest.skip(missing)
    made = User(Path(tempfile.mkdtemp(prefix="sage-user-", dir="/tmp")))
    os.chown(made.home, UID, UID)
    try:
        tried = made.start("unshare", "--user", "--map-root-user", sys.executable, "-c", "import sage_lab.lab")
        if errors := tried.communicate(timeout=60)[1]:
            pytest.skip(f"no rootless lab is possible here: {errors.splitlines()[-1]}")
        yield made
        made.lab("sweep", "--name", NAME)
    finally:
        shutil.rmtree(made.home)


def test_a_user_has_a_lab_without_root(user: User) -> None:
    user.lab("up", "--workers", "0", "--name", NAME)
    inside = ["exec", "--name", NAME, "--", SAGE_LAB]
    for begin in ([], inside):
        state = json.loads(user.lab(*begin, "status", "--name", NAME, "--json"))
        assert [(node["state"], node["ssh"], node["plugged"]) for node in state["nodes"]] == [("running", True, True)]
    assert user.lab("ssh", "--name", NAME, "head", "hostname") == "head\n"
    user.run(sys.executable, "-c", WORK, NAME)
    assert "no unfinished lab" in user.lab("sweep", "--all")
    user.lab("down", "--name", NAME)
    assert not user.traces()


def test_the_second_lab_of_a_process_is_reached_from_outside(user: User) -> None:
    user.run(sys.executable, "-c", ONE_AFTER_ANOTHER, NAME)
    assert user.lab("ssh", "--name", NAME, "head", "hostname") == "head\n"
    user.lab("down", "--name", NAME)
    assert not user.traces()


@pytest.mark.parametrize("kind", ["directory", "network", "process"])
def test_what_is_killed_is_swept_by_the_user(user: User, kind: str) -> None:
    """As soon as the ledger has such an entry; that of a process is written when a machine is powered on."""
    process = user.start(SAGE_LAB, "up", "--workers", "0", "--name", NAME)
    until = time.monotonic() + 60
    while not user.ledger.exists() or f'"{kind}"' not in user.ledger.read_text():
        assert process.poll() is None, process.communicate()
        assert time.monotonic() < until, "the moment to kill never came"
    process.kill()
    process.communicate()
    user.lab("sweep", "--name", NAME)
    assert not user.traces()
