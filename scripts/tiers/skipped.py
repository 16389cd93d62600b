"""Counts the tests that a run skipped, for each reason."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

LAB_LIMITATION_PHRASES = ("this lab cannot", "this lab's machines", "is not possible here", "this kernel has no")
"""Phrases in a skip reason that indicate a missing lab capability."""


def read_skip_reasons(report_path: Path) -> Iterator[str]:
    """Yield the reason for each skipped test in a pytest or Robot Framework XML report."""
    root = ElementTree.parse(report_path).getroot()  # noqa: S314 - written by this run
    for skip_element in root.iterfind(".//testcase/skipped"):
        yield skip_element.get("message", "")
    for status in root.iterfind(".//test/status[@status='SKIP']"):
        yield status.text or ""


def describe_skipped(report_path: Path, step_name: str) -> Iterator[str]:
    """Yield one line per skip reason, most frequent first."""
    count_by_reason = Counter(" ".join(reason.split()) for reason in read_skip_reasons(report_path))
    for reason, count in count_by_reason.most_common():
        other_lab_hint = (
            " ('sage-lab faults matrix' names a lab that can)"
            if any(phrase in reason for phrase in LAB_LIMITATION_PHRASES)
            else ""
        )
        yield f"skipped {count:3} {step_name}: {reason}{other_lab_hint}"
