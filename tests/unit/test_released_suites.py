"""The last release's suites take turns, and only a listed test of them may fail."""

import re
import subprocess

import pytest
from robot import running
from scripts.tiers.contents import SLICES

from tests.releases import HERE, suites
from tests.releases.checkout import PROJECT
from tests.releases.corrections import UPGRADE_STEPS_BY_RELEASE
from tests.support.programs import make_program


def unpack(release, directory):
    subprocess.run(["tar", "--extract", "--file", HERE / release / "suites.tar.gz"], cwd=directory, check=True)


def test_the_nights_of_the_slice_reach_every_suite_that_fits(tmp_path):
    (tmp_path / "robot").mkdir()
    for name, tag in {"a": "x", "b": "slow", "c": "x", "d": "applications"}.items():
        (tmp_path / f"robot/{name}.robot").write_text(f"*** Test Cases ***\nT\n    [Tags]    {tag}\n    No Operation\n")
    assert [suites.choose_suite(tmp_path, 5 + turn * len(SLICES)) for turn in range(3)] == ["a", "c", "a"]


@pytest.mark.parametrize(
    ("listed", "other", "status", "passes"),
    [
        ("PASS", "PASS", 0, True),
        ("FAIL", "PASS", 1, True),
        ("FAIL", "FAIL", 1, False),
        ("FAIL", "PASS", 3, False),
        ("PASS", "PASS", 1, False),
        ("SKIP", "SKIP", 0, False),
    ],
)
def test_only_a_listed_test_may_fail(tmp_path, monkeypatch, listed, other, status, passes):
    tests = "".join(
        f"<test name='{n}'><status status='{s}'/></test>" for n, s in (("listed", listed), ("other", other))
    )
    write = f"mkdir released-suite; echo \"<robot><suite name='S'>{tests}</suite></robot>\" >released-suite/output.xml"
    make_program(tmp_path / "sage-test", f"#!/bin/sh\n{write}; exit {status}\n")
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    monkeypatch.setitem(UPGRADE_STEPS_BY_RELEASE, "one", {"S: listed": "Do this"})
    assert suites.run_suite("one", tmp_path, "s", tmp_path) is passes


@pytest.mark.parametrize("release", UPGRADE_STEPS_BY_RELEASE)
def test_a_listed_test_was_released_and_a_later_release_has_its_upgrade_step(release, tmp_path):
    unpack(release, tmp_path)
    released = running.TestSuite.from_file_system(tmp_path / "robot").all_tests
    listed = UPGRADE_STEPS_BY_RELEASE[release]
    assert set(listed) <= {f"{test.parent.name}: {test.name}" for test in released}
    later = (PROJECT / "CHANGELOG.md").read_text().partition(f", commit {release}")[0]
    steps = " ".join(" ".join(re.findall(r"### Upgrade steps\n(.*?)\n##", later, re.DOTALL)).split())
    assert [step for step in listed.values() if step not in steps] == []
