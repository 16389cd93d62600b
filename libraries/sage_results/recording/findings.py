"""Words the recorded rows of an application's tests as one `Finding` per test, for the console and the report."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Self

from sage_results.recording.advice import (
    rewrite_arguments_as_cli_options,
)
from sage_results.recording.row_messages import SETUP_FAILURE_PREFIX, parse_row_message
from sage_results.recording.row_result import PromiseRecord, PromiseState, RowResult, merge_promises
from sage_results.recording.verdict import INTERRUPTED_MESSAGE, TEST_NOT_RUN_PATTERN, Outcome

APPLICATION_NAME_METADATA_KEY = "Application"
"""The suite metadata key that names the user's application. It is set only for suites that test one application."""
DIFFERENCES_METADATA_KEY, UNTRIED_METADATA_KEY = "Differences From The Manifest", "Not Tried"
CAVEAT_METADATA_KEYS = (UNTRIED_METADATA_KEY, DIFFERENCES_METADATA_KEY)
"""The suite metadata that limit what an application's verdict shows. Each line of their text is one item."""
SETUP_FAILURE_TITLE = "Without Faults"
MAX_DETAIL_LINES = 16


@dataclass(frozen=True)
class Finding:
    """A readable summary of how an application handled one fault. ``number`` is the index of the test in the run."""

    number: int
    name: str
    outcome: Outcome
    row: RowResult
    names_options: bool = True
    """Whether advice names the options of `sage-test try`, and not the arguments of keywords."""

    @classmethod
    def from_test_result(
        cls, number: int, name: str, outcome: Outcome, message: str, rows: Sequence[RowResult]
    ) -> Self:
        """Use the first row that has the test's outcome. The message describes any other end, such as a leak."""
        name = SETUP_FAILURE_TITLE if message.startswith(SETUP_FAILURE_PREFIX) else name
        if INTERRUPTED_MESSAGE in message or TEST_NOT_RUN_PATTERN.match(message):
            return cls(number, name, outcome, RowResult(outcome=outcome, summary="the run was interrupted"))
        row_outcome = Outcome.PASSED if outcome is Outcome.FLAKY else outcome
        row = next((row for row in rows if row.outcome is row_outcome), None) or parse_row_message(outcome, message)
        if not row.summary:
            error = parse_row_message(outcome, message)
            row = replace(row, summary=error.summary, details=error.details, advice=error.advice)
        return cls(number, name, outcome, row)

    @property
    def effect(self) -> str:
        """One sentence. Of several broken promises, it describes the gravest."""
        broken = [one.summary for one in self.promises if one.state is PromiseState.BROKEN]
        return _to_sentence(broken[0] if len(broken) > 1 and self.outcome is Outcome.FAILED else self.row.summary)

    @property
    def details(self) -> tuple[str, ...]:
        """The lines without which ``effect`` is incomplete."""
        if self.name == SETUP_FAILURE_TITLE:
            return self.row.details[-MAX_DETAIL_LINES:]
        return self.row.details[: self.effect.endswith(":")]

    @property
    def promises(self) -> tuple[PromiseRecord, ...]:
        promises = merge_promises([one for injection in self.row.deciding_injections for one in injection.promises])
        return tuple(
            replace(one, summary=self._reword(one.summary)) if one.state is PromiseState.NOT_SHOWN else one
            for one in promises
        )

    @property
    def unmet_promises(self) -> tuple[PromiseRecord, ...]:
        return tuple(one for one in self.promises if one.state is not PromiseState.HELD)

    @property
    def advice(self) -> tuple[str, ...]:
        return tuple(_to_sentence(self._reword(hint)) for hint in self.row.advice)

    @property
    def coverage(self) -> tuple[str, ...]:
        groups = {"Hit": self.row.hit, "Not hit": self.row.not_hit}
        return tuple(f"{label}: {', '.join(names)}." for label, names in groups.items() if names)

    @property
    def notes(self) -> tuple[str, ...]:
        return tuple(map(_to_sentence, self.row.notes))

    def _reword(self, text: str) -> str:
        return rewrite_arguments_as_cli_options(text) if self.names_options else text


def build_findings(test_results: Iterable[tuple[str, Outcome, str, Sequence[RowResult]]]) -> list[Finding]:
    """Build a finding from each test's name, outcome, message and rows. Its name is the shortest that is unique.

    If the setup failed, or all tests are inconclusive for the same reason, a single finding is returned.
    """
    tests = list(test_results)
    findings = [Finding.from_test_result(number, *test) for number, test in enumerate(tests)]
    if findings and all(finding.name == SETUP_FAILURE_TITLE for finding in findings):
        return findings[:1]
    if len(findings) > 1 and all(
        (finding.outcome, finding.effect) == (Outcome.INCONCLUSIVE, findings[0].effect) for finding in findings
    ):
        return [replace(findings[0], name="Every Fault")]
    short_names = [_list_short_names(rows) for *_, rows in tests]
    counts = Counter(name for names in short_names for name in names)
    return [
        replace(finding, name=next((name for name in names if counts[name] == 1), finding.name))
        for finding, names in zip(findings, short_names, strict=True)
    ]


def group_advice(findings: Iterable[Finding]) -> dict[str, list[str]]:
    """Map each piece of advice to the names of its findings. Advice for faults that did not pass comes first."""
    names_by_advice: dict[str, list[str]] = {}
    for finding in sorted(findings, key=lambda finding: finding.outcome is Outcome.PASSED):
        for hint in finding.advice:
            names_by_advice.setdefault(hint, []).append(finding.name)
    return names_by_advice


def _list_short_names(rows: Sequence[RowResult]) -> tuple[str, ...]:
    if len(rows) != 1 or not (row := rows[0]).fault:
        return ()
    fault = f"upgrade, {row.fault}" if row.upgrade else row.fault
    return fault, f"{fault} on {row.target}"


def _to_sentence(text: str) -> str:
    starts_with_lowercase_word = bool(re.match(r"[a-z]+[ :]", text))
    return (text[0].upper() + text[1:] if starts_with_lowercase_word else text) + "." * (
        not text.endswith((".", ":", "?"))
    )
