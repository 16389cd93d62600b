"""Print how many tests a run skipped, for each reason: ``python list_skipped.py JUNIT_OR_ROBOT_XML...``."""

from __future__ import annotations

import sys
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


def main(report_paths: list[Path]) -> None:
    """Print one line per skip reason, most frequent first."""
    for report_path in filter(Path.exists, report_paths):
        count_by_reason = Counter(" ".join(reason.split()) for reason in read_skip_reasons(report_path))
        test_type_label = "acceptance" if report_path.stem == "output" else report_path.stem
        for reason, count in count_by_reason.most_common():
            other_lab_hint = (
                " ('sage-lab faults matrix' names a lab that can)"
                if any(phrase in reason for phrase in LAB_LIMITATION_PHRASES)
                else ""
            )
            sys.stdout.write(f"skipped {count:3} {test_type_label}: {reason}{other_lab_hint}\n")


if __name__ == "__main__":
    main([Path(argument) for argument in sys.argv[1:]])
