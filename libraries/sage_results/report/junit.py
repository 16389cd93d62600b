"""Writes judged tests as JUnit XML, for CI systems and test management tools."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby
from xml.etree import ElementTree as ET

from sage_results.recording.text import to_xml_characters
from sage_results.recording.verdict import Outcome
from sage_results.report.finished_test import FinishedTest
from sage_results.report.summary import SignOff

_ELEMENT_BY_OUTCOME = {
    Outcome.FAILED: "failure",
    Outcome.FLAKY: "failure",
    Outcome.INFRA: "error",
    Outcome.INCONCLUSIVE: "error",
    Outcome.SKIPPED: "skipped",
    Outcome.KNOWN: "skipped",
}
"""JUnit has a failure or an error for exactly those outcomes that make the exit status non-zero."""


def format_results_as_junit(tests: Sequence[FinishedTest], title: str, sign_off: SignOff) -> str:
    """Return the XML. The attribute ``type`` has our outcome, and properties have tags, tickets and the lab."""
    root = ET.Element("testsuites", {"name": title, **_count(tests)})
    for name, group in groupby(tests, lambda test: test.suite):
        own_tests = list(group)
        suite = ET.SubElement(root, "testsuite", {"name": name, **_count(own_tests)})
        _add_properties(suite, [("managers", sign_off.managers), *sign_off.metadata.items()])
        for test in own_tests:
            _add_test(suite, test)
    ET.indent(root)
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{to_xml_characters(ET.tostring(root, encoding="unicode"))}\n'


def _add_test(suite: ET.Element, test: FinishedTest) -> None:
    name = f"{test.short_name} ({test.run})" if test.run else test.short_name
    case = ET.SubElement(suite, "testcase", classname=test.suite, name=name, time=f"{test.seconds:.3f}")
    properties = [("outcome", test.outcome.value), ("lab", test.lab), ("documentation", test.documentation)]
    lists = {"tag": test.tags, "ticket": test.tickets, "not run": test.rows_not_run, "not checked": test.not_checked}
    _add_properties(case, [*properties, *((key, value) for key, values in lists.items() for value in values)])
    if element := _ELEMENT_BY_OUTCOME.get(test.outcome):
        summary = ": ".join([*test.tickets, test.failure_summary])
        ET.SubElement(case, element, type=test.outcome.value, message=summary).text = test.message


def _add_properties(parent: ET.Element, properties: Iterable[tuple[str, str]]) -> None:
    if filled := [(name, value) for name, value in properties if value]:
        element = ET.SubElement(parent, "properties")
        for name, value in filled:
            ET.SubElement(element, "property", name=name, value=value)


def _count(tests: Sequence[FinishedTest]) -> dict[str, str]:
    elements = [_ELEMENT_BY_OUTCOME.get(test.outcome) for test in tests]
    counts = {"failures": "failure", "errors": "error", "skipped": "skipped"}
    return {
        "tests": str(len(tests)),
        **{attribute: str(elements.count(element)) for attribute, element in counts.items()},
        "time": f"{sum(test.seconds for test in tests):.3f}",
    }
