"""The box's name, and the build's use of the disk."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.programs import make_program

PROJECT = Path(__file__).parents[3]
SCRIPT = "provision/box/build.sh"


@pytest.fixture
def build(tmp_path):
    """Run a copy of build.sh that needs no user namespace."""
    shutil.copytree(PROJECT / "provision", tmp_path / "provision")
    shutil.copy(PROJECT / "constraints.txt", tmp_path)
    script = make_program(tmp_path / SCRIPT, (PROJECT / SCRIPT).read_text().replace("$EUID", "0"))

    def run(target, **settings):
        environ = {"PATH": f"{tmp_path}/bin:{os.defpath}", "SAGE_BOX_DIRECTORY": str(tmp_path / "out"), **settings}
        return subprocess.run([script, target], env=environ, capture_output=True, text=True, check=False)

    return run


@pytest.mark.parametrize(
    ("file", "text", "is_in_box"),
    [
        ("constraints.txt", "\nruff==", False),
        ("constraints.txt", "\nray==", True),
        ("constraints.txt", "\nyarl==", True),
        (SCRIPT, "# Not compressed", False),
        (SCRIPT, "needed_mib=", False),
        (SCRIPT, "suite=", True),
        (SCRIPT, "iputils-ping", True),
        ("provision/node/20-sshd.sh", "set -eu", True),
    ],
)
def test_the_name_changes_only_with_the_contents(build, tmp_path, file, text, is_in_box):
    before, source = build("name").stdout, (tmp_path / file).read_text()
    assert text in source
    (tmp_path / file).write_text(source.replace(text, f"{text}1"))
    assert (build("name").stdout != before) == is_in_box


def test_given_wheels_count_by_their_contents(build, tmp_path):
    def name_after_writing(file, text):
        (tmp_path / file).write_text(text)
        return build("name", SAGE_WHEELS=str(tmp_path)).stdout

    first = name_after_writing("ray-1.whl", "a")
    assert first == name_after_writing("notes", "") == name_after_writing("constraints.txt", "")
    assert first != name_after_writing("ray-1.whl", "b")


def test_ray_packages_lists_every_pinned_dependency_of_ray():
    pins = {line.split()[0] for line in (PROJECT / "constraints.txt").read_text().splitlines()}
    packages = [("ray", "default")]
    for name, extra in packages:
        if f"{name}=={metadata.version(name)}" not in pins:
            continue  # with NEWEST=1, the metadata describes a version that is not in the box
        for needed in map(Requirement, metadata.requires(name) or ()):
            if not needed.marker or needed.marker.evaluate({"extra": extra}):
                packages += {(canonicalize_name(needed.name), part) for part in needed.extras or [""]} - {*packages}
    listed = (PROJECT / "provision/box/ray-packages.txt").read_text().splitlines()
    assert {name for name, _ in packages} - {*listed} == set()


def test_a_build_without_space_is_refused_after_abandoned_ones_are_removed(build, tmp_path):
    for program in ("mmdebstrap", "mke2fs", "debugfs", "python3"):
        make_program(tmp_path / "bin" / program, "#!/bin/sh\nexit 9\n")
    make_program(tmp_path / "bin/df", "#!/bin/sh\nprintf 'Avail\\n  100\\n'\n")
    (tmp_path / "out/sage-build.killed").mkdir(parents=True)
    ended = build("disk")
    assert ended.returncode == 1
    assert "100 MiB are free" in ended.stderr
    assert list((tmp_path / "out").iterdir()) == []


def test_clean_leaves_running_builds_and_other_directories(build, tmp_path):
    out = tmp_path / "out"
    for name in (
        "sage-build.killed",
        "sage-build.active",
        "build.legacy/wheels",
        "build.recent/wheels",
        "build.backup",
    ):
        (out / name).mkdir(parents=True)
    for name in ("build.legacy", "build.backup"):
        os.utime(out / name, (0, 0))
    descriptor = os.open(out / "sage-build.active", os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    ended = build("clean")
    os.close(descriptor)
    assert ended.returncode == 0
    assert {path.name for path in out.iterdir()} == {"sage-build.active", "build.recent", "build.backup"}
