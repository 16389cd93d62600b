"""A requirement's entry selects the tests that Robot's own options would."""

import pytest
from robot.running import TestSuite as Suite

from sage_results.recording.selection import Selector

TESTS = {"Head Starts": ["core", "Head_Node"], "Head Stops": ["core", "slow"], "Row 1": ["ORDER"], "Other": []}
SELECTOR = Selector((name, name, tags) for name, tags in TESTS.items())


def select_by_robot(**option):
    suite = Suite()
    for name, tags in TESTS.items():
        suite.tests.create(name, tags=tags)
    suite.filter(**option)
    return [test.name for test in suite.tests]


@pytest.mark.parametrize("pattern", ["head_starts", "Head", "Head St*", "Row ?", "Row [12]", "absent"])
def test_names(pattern):
    assert SELECTOR.find_named(pattern) == select_by_robot(included_tests=[pattern])


@pytest.mark.parametrize("pattern", ["Core", "head node", "cor", "s*", "coreNOTslow", "slow OR order", "order"])
def test_tags(pattern):
    assert SELECTOR.find_tagged(pattern) == select_by_robot(included_tags=[pattern])


def test_a_name_with_brackets_matches_itself():
    assert Selector([(1, "Row [1]", [])]).find_named("row [1]") == [1]


@pytest.mark.parametrize(
    ("pattern", "names"),
    [("NOTIFY-1", []), ("NOT-1", []), ("ORDER", ["Row 1"]), ("ORDER OR slow", ["Head Stops", "Row 1"])],
)
def test_capitals_in_a_tag_are_no_operator(pattern, names):
    assert SELECTOR.find_tagged(pattern) == names
