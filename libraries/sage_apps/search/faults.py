"""Search for a fault that breaks an application in the lab, and report which faults were tried."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from robot.api import logger
from robot.errors import ExecutionFailed  # type: ignore[import-untyped]  # it has no type hints

from sage_apps.search.loop import ScenarioAttempt, ScenarioSearch, Simplifier
from sage_apps.search.search_space import FaultTargetPair, SupportsFaultSearch, generate_random_scenarios
from sage_cli.waiting import Deadline
from sage_harness.blame import classify_error, reclassify_if_lab_failed
from sage_harness.context import Context
from sage_harness.gaps import GapError
from sage_harness.steps.faults import skip_if_any_fault_unsupported
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import NO_DELAY
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import NoSuchNodeError
from sage_lab import LabError
from sage_lab.faults import heal_all
from sage_results.recording.row_messages import FAULT_SEARCH_LINE_PREFIX
from sage_results.recording.row_result import RowResult
from sage_results.recording.verdict import ApplicationError, InconclusiveError, WrongResultError

SEARCH_RESULT_FILE_NAME = "search.json"
"""The name of the search's result file.

The file holds the ``seed`` and the ``attempts``. Its key ``found`` holds the arguments of the failing test row.
"""
SCENARIO_SIMPLIFIERS: tuple[Simplifier[ScenarioRow], ...] = (
    lambda row: [replace(row, upgrade_version="")],
    lambda row: [replace(row, trigger=NO_DELAY)],
    lambda row: [replace(row, fault_duration=timedelta(seconds=row.fault_duration.total_seconds() // 2))],
)


class FaultSearch:
    """Injects random faults into an application to find one that breaks it.

    ``template_row`` is a test scenario without a fault, and each attempt adds a fault to a copy of it. It holds the
    settings that all attempts share: the user's check commands and the version to upgrade the application to.
    """

    def __init__(
        self, context: Context, application: SupportsFaultSearch, template_row: ScenarioRow, promises: Sequence[object]
    ) -> None:
        self._context, self._application, self._template_row, self._promises = (
            context,
            application,
            template_row,
            promises,
        )
        self._draft_by_error: dict[Exception | None, RowResult] = {}

    def run(self, time_limit: timedelta, seed: int, faults: Sequence[str]) -> str:
        """Run the search, and return a report if the application survived every fault.

        Raises WrongResultError if a fault broke the application. Raises InconclusiveError if none of ``faults`` applies
        to this application and lab, or if the most recent attempts were all inconclusive. Raises ApplicationError if
        the application fails without any fault.
        """
        search = ScenarioSearch(self._run_attempt, Deadline(time_limit.total_seconds()))
        search_space = self._application.get_search_space()
        fault_target_pairs = search_space.list_fault_target_pairs(faults)
        if not (
            supported_pairs := [
                pair for pair in fault_target_pairs if self._is_fault_supported(pair[0], is_named=bool(faults))
            ]
        ):
            raise InconclusiveError("none of these faults applies to this application on this lab; choose others")
        if (
            self._template_row.check_after_recovery or self._template_row.upgrade_version
        ):  # do not blame a fault if these fail anyway
            self._application.check_survival(replace(self._template_row, check_during_fault=""), self._promises)
        rng, failure = random.Random(seed), None  # noqa: S311 - repeatable, not secret
        try:
            if failure := search.find_failure(
                generate_random_scenarios(rng, supported_pairs, search_space.start_window_seconds, self._template_row)
            ):
                logger.info("shrinking and replaying the failure", also_console=True)
                # The failure stands, even if Ctrl-C or a broken application ends the replays.
                with suppress(ExecutionFailed, ApplicationError):
                    failure = search.minimize_failure(failure, SCENARIO_SIMPLIFIERS)
        finally:  # also after Ctrl-C
            failing_row_cells = failure.row.format_cells(*self._promises) if failure else []
            search_record = {
                "seed": seed,
                "attempts": list(map(describe_attempt, search.attempts)),
                "found": failing_row_cells,
            }
            (self._context.get_results_directory() / SEARCH_RESULT_FILE_NAME).write_text(
                json.dumps(search_record, indent=2), encoding="utf-8"
            )
        rows, notes = self._context.rows, _describe_coverage(search, fault_target_pairs, seed)
        rows.begin("random faults")
        coverage_summary = "".join(f"\n{FAULT_SEARCH_LINE_PREFIX}{line}" for line in notes)
        if failure:
            rate, cells = search.describe_failure_rate(failure.row), "    ".join(failing_row_cells)
            rows.draft = self._draft_by_error[failure.error]
            rows.add_notes(f"this row {rate}: {cells}", *notes)
            raise WrongResultError(
                f"{failure.error}\n{FAULT_SEARCH_LINE_PREFIX}this row {rate}: {cells}{coverage_summary}"
            ) from failure.error
        rows.add_notes(*notes)
        if search.has_no_recent_verdict:
            raise InconclusiveError(f"the search got no verdict: {search.attempts[-1].error}{coverage_summary}")
        rows.summarize(summary := "no failure found, which does not show that there is none")
        return summary + coverage_summary

    def _is_fault_supported(self, fault: str, *, is_named: bool) -> bool:
        try:
            skip_if_any_fault_unsupported(self._context, Faults(fault))
        except GapError as gap:
            if is_named:
                self._context.omissions.record_missed_check(gap)
            return False
        return True

    def _run_attempt(self, row: ScenarioRow) -> ScenarioAttempt[ScenarioRow]:
        start_time, attempt = time.monotonic(), ScenarioAttempt(row, None)
        try:
            self._application.check_survival(row, self._promises)
        except ApplicationError:
            raise
        except NoSuchNodeError as error:  # raised before the fault is injected
            attempt = ScenarioAttempt(row, InconclusiveError(str(error)))
        except (AssertionError, LabError) as error:
            attempt = ScenarioAttempt(row, reclassify_if_lab_failed(classify_error(error), self._context, start_time))
        self._draft_by_error[attempt.error] = self._context.rows.draft
        self._context.rows.begin("random faults")  # an error between attempts belongs to none of them
        heal_all(self._context.lab)
        logger.info(describe_attempt(attempt), also_console=True)
        return attempt


def describe_attempt(attempt: ScenarioAttempt[ScenarioRow]) -> str:
    row = attempt.row
    upgrade_suffix = ", during the upgrade" if row.upgrade_version else ""
    no_verdict_reason = "" if attempt.has_verdict else f" ({next(iter(str(attempt.error).splitlines()), '')})"
    timing = f"at {row.trigger} for {row.fault_duration.total_seconds():g} s{upgrade_suffix}"
    return f"{row.faults} on {row.target} {timing}: {attempt.outcome}{no_verdict_reason}"


def list_untested_pairs(
    search: ScenarioSearch[ScenarioRow], fault_target_pairs: Sequence[FaultTargetPair]
) -> list[FaultTargetPair]:
    tested_pairs = {(attempt.row.faults, attempt.row.target) for attempt in search.attempts if attempt.has_verdict}
    return [pair for pair in fault_target_pairs if pair not in tested_pairs]


def _describe_coverage(
    search: ScenarioSearch[ScenarioRow], fault_target_pairs: Sequence[FaultTargetPair], seed: int
) -> list[str]:
    untested_pairs = list_untested_pairs(search, fault_target_pairs)
    run_count = len(search.attempts)
    lines = [
        f"{run_count} run{'s' * (run_count != 1)} with seed {seed} tested "
        f"{len(fault_target_pairs) - len(untested_pairs)} of "
        f"{len(fault_target_pairs)} pairs of fault and target, each only at sampled moments and durations"
    ]
    for target in dict.fromkeys(target for _, target in untested_pairs):
        lines.append(
            f"not tested on {target}: "
            f"{', '.join(fault for fault, fault_target in untested_pairs if fault_target == target)}"
        )
    return lines
