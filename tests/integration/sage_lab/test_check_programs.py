"""The lab's checks share one program on each node."""

import pytest

from sage_lab.faults import cluster_processes, residue
from sage_lab.faults.on_node.observe import CHECK_LABEL
from tests.support.waiting import wait_for

pytestmark = pytest.mark.smoke


def list_programs(lab):
    lines = lab.run("head", ["ps", "-eo", "pid=,comm="]).stdout.splitlines()
    return [line.split()[0] for line in lines if line.endswith(CHECK_LABEL)]


def test_checks_share_a_program_which_ends_with_the_run(lab):
    before = residue.snapshot(lab)
    programs = list_programs(lab)
    cluster_processes(lab, "head")
    assert residue.compare(before, residue.snapshot(lab)) == []
    assert list_programs(lab) == programs
    assert len(programs) == 1
    lab.disconnect()
    wait_for(lambda: list_programs(lab), [])


def test_a_check_works_after_its_program_was_killed(lab):
    before = residue.snapshot(lab)
    lab.run("head", ["kill", "-KILL", *list_programs(lab)])
    assert [residue.compare(before, residue.snapshot(lab)) for _ in range(2)] == [[], []]


def test_a_kept_check_sees_a_new_process(lab):
    before = residue.snapshot(lab)
    pid = lab.run("head", ["sh", "-c", f"setsid sh -c 'sleep 600; : {CHECK_LABEL}' >/dev/null 2>&1 & echo $!"]).stdout
    try:
        assert any(CHECK_LABEL in leak.text for leak in residue.compare(before, residue.snapshot(lab)))
    finally:
        lab.run("head", ["kill", "--", f"-{pid.strip()}"])
