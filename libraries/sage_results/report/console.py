"""The findings of an application's run, as lines for a terminal."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import click

from sage_results.recording.advice import ADVICE_PREFIX
from sage_results.recording.findings import Finding, group_advice
from sage_results.recording.verdict import UNSUCCESSFUL_OUTCOMES, Outcome

COLOUR_BY_OUTCOME = {Outcome.PASSED: "green", Outcome.FAILED: "red"}
MAX_FAILURE_CHARACTERS = 120


def format_findings(findings: Sequence[Finding], *, has_details: bool = False) -> Iterator[str]:
    """Yield one line for each fault, the promises that did not hold, and each piece of advice once.

    ``has_details`` adds every promise and figure. `click.echo` removes the colours unless it writes to a terminal.
    """
    outcome_width = max((len(finding.outcome) for finding in findings), default=0)
    name_width = max((len(finding.name) for finding in findings), default=0)
    for finding in findings:
        outcome = click.style(finding.outcome.ljust(outcome_width), COLOUR_BY_OUTCOME.get(finding.outcome, "yellow"))
        effect = finding.effect
        is_brief = finding.outcome is Outcome.FAILED and len(findings) > 1 and not has_details
        if is_brief and len(effect) > MAX_FAILURE_CHARACTERS:  # Ray's errors would fill the screen
            effect = f"{effect[:MAX_FAILURE_CHARACTERS].rstrip()}..."
        yield f"  {outcome}  {finding.name:{name_width}}  {effect}"
        lines = _list_everything(finding) if has_details else _list_problems(finding)
        yield from (f"  {'':{outcome_width}}    {line}" for line in (*finding.details, *lines, *finding.notes))
    previous_names: list[str] = []
    for hint, names in group_advice(findings).items():
        if len(findings) > 1 and names != previous_names:
            yield f"advice for {', '.join(names)}:"
        previous_names = names
        yield ADVICE_PREFIX + hint


def _list_problems(finding: Finding) -> list[str]:
    """Return one line with the promises that did not hold and the components, unless the fault passed."""
    if finding.outcome not in UNSUCCESSFUL_OUTCOMES:
        return []
    phrases_by_state: dict[str, list[str]] = {}
    for one in finding.unmet_promises:
        phrases_by_state.setdefault(one.state.capitalize(), []).append(one.promise)
    parts = [*(f"{state}: {'; '.join(phrases)}." for state, phrases in phrases_by_state.items()), *finding.coverage]
    return [" ".join(parts)] if parts else []


def _list_everything(finding: Finding) -> list[str]:
    lines = [f"{one.state}: {one.promise}: {one.summary}" for one in finding.promises]
    for injection in finding.row.injections:
        if injection.figures:
            place = f"on {', '.join(injection.nodes)}: " * bool(injection.nodes)
            lines.append(place + ", ".join(map(str, injection.figures)))
    return [*lines, *finding.coverage]
