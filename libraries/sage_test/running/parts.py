"""Divides the tests of a run into parts of similar duration, one for each lab."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from pathlib import Path

from robot.api import SuiteVisitor
from robot.running import TestCase, TestSuite  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.vocabulary.faults import get_traits
from sage_test.running.durations import DurationsByTest, estimate_duration, format_duration, format_test_count
from sage_test.running.plan import plan_suite
from sage_test.running.robot_options import build_suite

ALONE_TAG, TOGETHER_TAG = "alone", "together"


@dataclass
class Part:
    """Tests for one process. If they run alone, no other lab of the run is busy meanwhile."""

    runs_alone: bool = False
    test_keys: list[str] = field(default_factory=list)
    seconds: float = 0.0


class PartSelector(SuiteVisitor):  # type: ignore[misc]  # it has no type hints
    """A Robot pre-run modifier that keeps only the tests whose keys are in a JSON file."""

    def __init__(self, path: str) -> None:
        self._keys = set(json.loads(Path(path).read_text(encoding="utf-8")))

    def start_suite(self, suite: TestSuite) -> None:
        suite.tests = [test for test in suite.tests if _get_key(test) in self._keys]

    def end_suite(self, suite: TestSuite) -> None:
        suite.suites = [child for child in suite.suites if child.has_tests]


def split_run(arguments: Sequence[str], count: int, durations: DurationsByTest) -> list[Part]:
    """Return up to ``count`` parts of robot's run with these arguments, and one of the tests that must run alone.

    Raises robot.errors.DataError as `build_suite` does.
    """
    suite, settings = build_suite(arguments)
    tests = list(suite.all_tests)  # the dry run may add or drop tests
    faults_by_test = {f"{test.suite}.{test.name}": test.faults for test in plan_suite(suite, settings, {})}
    groups: dict[str, Part] = {}
    for test in tests:
        key = _get_key(test)
        group = groups.setdefault(str(test.source) if TOGETHER_TAG in test.tags else key, Part())
        loads_cpu = any(get_traits(fault).loads_cpu for fault in faults_by_test.get(test.full_name, ()))
        _add(group, Part(loads_cpu or ALONE_TAG in test.tags, [key], estimate_duration(durations, test).seconds))
    shared = [group for group in groups.values() if not group.runs_alone]
    parts = [Part() for _ in range(count + 1)]
    for group, index in zip(shared, divide_evenly([group.seconds for group in shared], count), strict=True):
        _add(parts[index], group)
    for group in groups.values():
        if group.runs_alone:
            _add(parts[-1], group)
    return [part for part in parts if part.test_keys]


def divide_evenly(seconds: Sequence[float], count: int) -> list[int]:
    """Return the index of each test's part. Neighbours stay together, so that few suites are set up twice."""
    weights = [max(1.0, one) for one in seconds]
    total = sum(weights)
    return [int((end - weight / 2) / total * count) for weight, end in zip(weights, accumulate(weights), strict=True)]


def describe_parts(parts: Sequence[Part]) -> str:
    shared = [part.seconds for part in parts if not part.runs_alone]
    seconds = max(shared, default=0.0) + sum(part.seconds for part in parts if part.runs_alone)
    alone = "".join(f", then {len(part.test_keys)} alone" for part in parts if part.runs_alone)
    count = format_test_count(sum(len(part.test_keys) for part in parts if not part.runs_alone))
    return f"{count} on {len(shared)} lab{'s' * (len(shared) != 1)}{alone}; about {format_duration(seconds)} minutes"


def _get_key(test: TestCase) -> str:
    return f"{test.source}::{test.name}"  # the full name changes with --name, which robot applies after the modifiers


def _add(part: Part, other: Part) -> None:
    part.runs_alone |= other.runs_alone
    part.test_keys += other.test_keys
    part.seconds += other.seconds
