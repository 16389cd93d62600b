"""Gaps: steps that the lab or the managers cannot do. A suite declares with a tag that it accepts one."""

from __future__ import annotations

from robot import running
from robot.api import SkipExecution

from sage_lab import Capability
from sage_lab.provider_names import PROVIDER_CLASS_PATHS
from sage_lab.providers.registry import load_provider_class
from sage_results.recording.verdict import InconclusiveError

MAY_SKIP_TAG = "may-skip"
"""Declares every gap of a test. ``may-skip:NAME`` declares only the gaps with that name."""
DEDICATED_MACHINE_TAG = "needs:dedicated"
"""Marks a test whose own commands change more of a node than the lab's Ray and directories."""
MINIMAL_RAY_TAG = "minimal-ray"
"""Marks a test that needs none of Ray's optional servers and packages. A slow lab then runs it without them."""
MANAGERS_GAP, SUPERVISOR_GAP, DASHBOARD_GAP = "managers", "supervisor", "dashboard"
FIX_BY_GAP = {
    MANAGERS_GAP: "test sage-cluster, the default of MANAGERS",
    SUPERVISOR_GAP: "test sage-cluster with recovery.enabled",
    DASHBOARD_GAP: f"leave head.dashboard on, and remove any tag '{MINIMAL_RAY_TAG}'",
}


class GapError(SkipExecution):
    """Raised when the lab or the managers cannot do a step. Without a tag `may-skip`, the test is inconclusive."""

    def __init__(self, message: str, *names: str, fix: str = "") -> None:
        """Any of ``names`` declares the gap; the first is the narrowest. ``fix`` says where the step can run."""
        super().__init__(message)
        self.names = names
        self.fix = fix or FIX_BY_GAP.get(names[-1], "")


class WrittenSkip(SkipExecution):
    """Raised by a keyword whose purpose is to skip. Writing that keyword is the suite's declaration."""


def make_gap_tag(name: str) -> str:
    """Return the tag that declares only the gaps with this name."""
    return f"{MAY_SKIP_TAG}:{name.lower().replace(' ', '-')}"


def advise_provider(capability: Capability) -> str:
    """Return the advice to use one of the providers that have this capability."""
    able = [name for name in PROVIDER_CLASS_PATHS if capability not in load_provider_class(name).reasons]
    return f"use a new lab with SAGE_LAB_PROVIDER={' or '.join(able)}"


def is_declared(skip: SkipExecution) -> bool:
    """Return whether the running test accepts this skip. In a suite's setup or teardown, all its tests must."""
    if isinstance(skip, WrittenSkip):
        return True
    accepting = [MAY_SKIP_TAG, *map(make_gap_tag, skip.names if isinstance(skip, GapError) else ())]
    return has_any_tag(*accepting)


def has_any_tag(*tags: str) -> bool:
    """Return whether the running test has one of these tags. In a suite's setup or teardown, all its tests must."""
    if not (robot := running.EXECUTION_CONTEXTS.current):
        return False
    tests = [robot.test] if robot.test else list(robot.steps[0][0].parent.all_tests)
    return all(any(tag.lower().replace(" ", "-") in tags for tag in test.tags) for test in tests)


def make_undeclared_error(skip: SkipExecution) -> InconclusiveError:
    """Return the error for a gap that the suite has not declared, with both ways out."""
    tag, fix = (make_gap_tag(skip.names[0]), skip.fix) if isinstance(skip, GapError) else (MAY_SKIP_TAG, "")
    reason = f"{skip}; to run it, {fix}" if fix else skip
    return InconclusiveError(f"{reason}; to accept the gap, give the test the tag '{tag}'")
