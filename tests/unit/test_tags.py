"""Every test of the suites says by its tags what it judges, what it costs and how dangerous it is."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from sage_harness.gaps import FIX_BY_GAP, MAY_SKIP_TAG, make_gap_tag
from sage_lab import Capability
from sage_lab.faults import FaultKind
from sage_lab.model import SPARE
from sage_test.running.durations import read_bundled_durations
from sage_test.running.plan import PlannedTest, plan_tests

ROOT = Path(__file__).parents[2]
LAYERS = {"config", "connection", "service", "orchestration"}
COSTS = {"quick", "slow"}
pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("plan")]  # the plan of all suites is made once


@pytest.fixture(scope="module")
def planned() -> list[PlannedTest]:
    return plan_tests([ROOT / "robot"], {})


def named(tests: list[PlannedTest]) -> list[str]:
    return [f"{test.suite}: {test.name}" for test in tests]


def test_every_test_is_of_one_layer(planned: list[PlannedTest]) -> None:
    assert len(planned) > 60
    assert not named([test for test in planned if len(LAYERS & set(test.tags)) != 1])


def test_no_test_is_quick_and_slow(planned: list[PlannedTest]) -> None:
    assert not named([test for test in planned if set(test.tags) >= COSTS])


def test_what_breaks_something_is_destructive(planned: list[PlannedTest]) -> None:
    assert not named([test for test in planned if test.faults and "destructive" not in test.tags])


def test_every_tag_stands_in_the_table_of_the_document(planned: list[PlannedTest]) -> None:
    page = (ROOT / "docs" / "running-tests.md").read_text(encoding="utf-8")
    first_cells = re.findall(r"^\| ([^|]*) \|", page, re.MULTILINE)
    rows = {tag for cell in first_cells for tag in re.findall(r"`([\w-]+)[:`]", cell)}
    used = {tag.partition(":")[0] for test in planned for tag in test.tags}
    assert not used - rows
    assert not (LAYERS | COSTS | {"smoke", "destructive"}) - rows


def test_a_declared_gap_has_a_name_that_a_gap_can_have(planned: list[PlannedTest]) -> None:
    others = {"workers", SPARE, "shared directory", "slow lab", "python", "image", "other faults"}
    names = {*(kind.value for kind in FaultKind), *Capability, *FIX_BY_GAP, *others}
    declared = {tag for test in planned for tag in test.tags if tag.startswith(MAY_SKIP_TAG)}
    assert not declared - set(map(make_gap_tag, names))


def test_every_test_can_run(planned: list[PlannedTest]) -> None:
    assert not [test.problem for test in planned if test.problem]


def test_times_that_ship_are_of_tests_that_there_are(planned: list[PlannedTest]) -> None:
    """`python -m sage_test.running.durations results` writes them anew."""
    there = {(test.suite.rpartition(".")[2], test.name) for test in planned}
    assert not sorted(set(read_bundled_durations()) - there)
