"""Classifies test results, distinguishing real failures from infrastructure errors and inconclusive tests."""

from __future__ import annotations

import errno
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Protocol

from sage_results.recording.retries import KNOWN_STATUS, RETRY_PASSED_PATTERN, list_attempts
from sage_results.recording.rows import ROW_LABEL_REGEX, split_failures

ERROR_TYPE_PATTERN = re.compile(
    rf"(?:{ROW_LABEL_REGEX})?(?:(?:(?:parent )?suite |keyword )?(?:setup|teardown) failed:\s*)*(\w+)(?=: |$)",
    re.IGNORECASE,
)
"""Matches the error type in Robot's failure message, between the location and the error's text."""
SUITE_MISTAKE_PATTERN = re.compile(
    rf"(?:{ROW_LABEL_REGEX})?(?:(?:parent suite )?setup failed:\s*)?"
    r"(?:ValueError: |No keyword with name |Keyword '.*' expected |Variable '.*' not found|Test cannot be empty|"
    r"Evaluating expression .* failed: )",
    re.IGNORECASE,
)
"""Matches the errors of a step that is written wrongly."""
TEST_NOT_RUN_PATTERN = re.compile("Test execution stopped due to a fatal error|(?:Failure|Error) occurred and exit-on-")
"""Matches the message of a test that never ran because the run was stopped. Robot counts such a test as failed."""
SKIPPED_FAILURE_PATTERN = re.compile(r"Failed test skipped using .*?\n\nOriginal failure:\n(.*)", re.DOTALL)
"""Matches the message of a failure that ``robot:skip-on-failure`` or --skiponfailure has made a skip."""
STALE_LINE_PREFIX = "a known failure is gone"
INTERRUPTED_MESSAGE = "Execution terminated by signal"
"""Robot's message for a test interrupted by Ctrl-C."""


class Outcome(StrEnum):
    PASSED = "passed"
    FLAKY = "flaky"
    FAILED = "failed"
    INFRA = "infra"
    INCONCLUSIVE = "inconclusive"
    SKIPPED = "skipped"
    KNOWN = "known"


class Attempt(Protocol):
    @property
    def outcome(self) -> Outcome: ...
    @property
    def message(self) -> str: ...


@dataclass(frozen=True)
class AttemptResult:
    """One execution of a test."""

    outcome: Outcome
    message: str
    lab: str = ""


class InfraError(AssertionError):
    """Raised when the test infrastructure fails, rather than the cluster under test."""


class InconclusiveError(AssertionError):
    """Raised when a test proves nothing, because a fault had no effect or too little was observed."""


class ApplicationError(AssertionError):
    """Raised when the user's application fails although no fault was injected. The cluster manager is not the cause."""


class WrongResultError(AssertionError):
    """Raised when a result is incorrect. Unlike a timeout, this cannot be blamed on an overloaded machine."""

    ROBOT_SUPPRESS_NAME = True


class DeadlineError(AssertionError):
    """Raised when a time limit is missed. Unlike a wrong result, an overloaded machine can be the cause."""

    ROBOT_SUPPRESS_NAME = True


OUTCOME_BY_ERROR_TYPE = {InfraError.__name__: Outcome.INFRA, InconclusiveError.__name__: Outcome.INCONCLUSIVE}
UNSUCCESSFUL_OUTCOMES = (Outcome.FAILED, Outcome.INFRA, Outcome.INCONCLUSIVE)
"""The unsuccessful outcomes, most severe first."""
OUTCOMES_BY_SEVERITY = (*UNSUCCESSFUL_OUTCOMES, Outcome.FLAKY, Outcome.KNOWN, Outcome.PASSED)
GREEN_OUTCOMES = (Outcome.KNOWN, Outcome.PASSED)
FLAKY_TAG = "flaky"
"""The tag for a test that failed at first but passed when it was rerun."""

OUTCOME_EXPLANATIONS = {
    Outcome.PASSED: "the cluster behaved as required",
    Outcome.FLAKY: "all tests passed, some only on a rerun",
    Outcome.FAILED: "the cluster, its managers or the application did not behave as required",
    Outcome.INFRA: "the lab broke or was starved of CPU: this says nothing about the cluster",
    Outcome.INCONCLUSIVE: (
        "too little was shown: a test could not run, a fault hit no work, a promise lacks evidence, "
        "or the run was stopped"
    ),
    Outcome.KNOWN: "nothing failed but the known failures",
    Outcome.SKIPPED: "not run here; each test gives its reason",
}


EXIT_STATUS_BY_OUTCOME = {
    Outcome.PASSED: 0,
    Outcome.FAILED: 1,
    Outcome.INFRA: 3,
    Outcome.INCONCLUSIVE: 4,
    Outcome.FLAKY: 5,
}
"""The exit status of each verdict. By convention, 2 is reserved for usage errors."""


def compute_overall_verdict(outcomes: Iterable[Outcome]) -> Outcome:
    """Return the overall verdict of a test run, which is the most severe outcome of its tests.

    The verdict is inconclusive if there were no tests or all were skipped.
    """
    worst = _find_worst(outcomes, Outcome.INCONCLUSIVE)
    return Outcome.PASSED if worst is Outcome.KNOWN else worst


def combine_attempts(attempts: Sequence[Attempt]) -> Outcome:
    """Return the outcome of a test's attempts, oldest first: flaky if only the last passed, or else the worst.

    An attempt that Ctrl-C ended or prevented counts only if there is no other.
    """
    outcomes = [attempt.outcome for attempt in attempts if not was_cut_short(attempt)]
    worst = _find_worst(outcomes, Outcome.SKIPPED if outcomes else Outcome.INCONCLUSIVE)
    has_recovered = worst in UNSUCCESSFUL_OUTCOMES and outcomes[-1:] in ([Outcome.PASSED], [Outcome.FLAKY])
    return Outcome.FLAKY if has_recovered else worst


def was_cut_short(attempt: Attempt) -> bool:
    is_stopped = TEST_NOT_RUN_PATTERN.match(attempt.message) or INTERRUPTED_MESSAGE in attempt.message
    return attempt.outcome is Outcome.INCONCLUSIVE and bool(is_stopped)


def _find_worst(outcomes: Iterable[Outcome], default: Outcome) -> Outcome:
    distinct_outcomes = set(outcomes)
    return next((outcome for outcome in OUTCOMES_BY_SEVERITY if outcome in distinct_outcomes), default)


def is_application_failure(messages: Iterable[str]) -> bool:
    """Return whether every failure in these test messages is an ApplicationError.

    That error means that the user's application failed although no fault was injected.
    """
    error_types = {
        match[1] if (match := ERROR_TYPE_PATTERN.match(failure)) else ""
        for message in messages
        for failure in split_failures(message)
    }
    return error_types == {ApplicationError.__name__}


def explain_verdict(tests: Sequence[Attempt]) -> str:
    """Return a sentence that explains the verdict of these tests.

    If all failures report an ApplicationError, the sentence blames the application instead of the cluster.
    """
    verdict = _find_worst((test.outcome for test in tests), Outcome.INCONCLUSIVE)
    messages = [test.message for test in tests if test.outcome is Outcome.FAILED]
    if messages and all(message.startswith(STALE_LINE_PREFIX) for message in messages):
        return "a test passes that the list of known failures still has"
    if verdict is Outcome.FAILED and is_application_failure(messages):
        return "the application failed without any fault: this says nothing about the cluster or its managers"
    failures = [failure for message in messages for failure in split_failures(message)]
    if verdict is Outcome.FAILED and failures and all(map(SUITE_MISTAKE_PATTERN.match, failures)):
        return (
            "a step of the suite is wrong: this says nothing about the cluster; 'sage-test check' finds most of these"
        )
    return OUTCOME_EXPLANATIONS[verdict]


def determine_test_outcome(status: str, message: str, tags: Collection[str] = ()) -> Outcome:
    """Determine a test's outcome from its Robot ``status`` (PASS, FAIL or SKIP), message and tags.

    A test that passed is FLAKY if it passed only on a rerun, as the tag ``flaky`` or the message of a merge or retry
    says. A test that never passed gets the most severe outcome of its attempts.

    The outcome of a failed test depends on the type of its error. InfraError gives INFRA. InconclusiveError and Ctrl-C
    give INCONCLUSIVE. Any other error is blamed on the cluster, and gives FAILED.

    If a test has several errors, the most severe outcome is returned. An additional error in the teardown is ignored.
    """
    return combine_attempts(read_attempts(status, message, tags))


def read_attempts(status: str, message: str, tags: Collection[str] = ()) -> tuple[AttemptResult, ...]:
    """Return the attempts in Robot's result of a test, oldest first."""
    is_flaky = FLAKY_TAG in tags or RETRY_PASSED_PATTERN.search(message)
    outcomes = {"PASS": Outcome.FLAKY if is_flaky else Outcome.PASSED, KNOWN_STATUS: Outcome.KNOWN}
    return tuple(
        AttemptResult(_classify_attempt(text) if own == "FAIL" else outcomes.get(own, Outcome.SKIPPED), text)
        for own, text in reversed(list_attempts(status, message))
    )


def _classify_attempt(message: str) -> Outcome:
    if TEST_NOT_RUN_PATTERN.match(message):
        return Outcome.INCONCLUSIVE
    # The error type is read from the start of each failure message, because nothing else about an error is preserved
    # through test templates, setups, teardowns, merged results and `rebot`.
    return compute_overall_verdict(map(classify_failure, split_failures(message)))


def classify_failure(failure: str) -> Outcome:
    if INTERRUPTED_MESSAGE in failure:
        return Outcome.INCONCLUSIVE
    match = ERROR_TYPE_PATTERN.match(failure)
    if match and failure.startswith(f"OSError: [Errno {errno.ENOSPC}]", match.start(1)):  # the controller's own disk
        return Outcome.INFRA
    return OUTCOME_BY_ERROR_TYPE.get(match[1], Outcome.FAILED) if match else Outcome.FAILED
