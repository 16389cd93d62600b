"""Run random operations on a cluster. After each operation, check that the cluster is in the expected state."""

from __future__ import annotations

import random
import time
from collections.abc import Callable

from SageLibrary.selftest.stress.model import ClusterModel, Operation
from SageLibrary.selftest.stress.performer import OperationOutcome, RealCluster

OperationReportCallback = Callable[[int, Operation, OperationOutcome, float, list[str]], None]
"""A function that is called after each operation.

It receives the operation's number (starting at 1), the operation, its outcome, the seconds taken including the check,
and the differences from the model.
"""


class ModelMismatchError(AssertionError):
    """Raised when the real cluster differs from its expected state after an operation."""


def run_random_operations(
    cluster: RealCluster,
    model: ClusterModel,
    operation_count: int,
    seed: int,
    report_operation: OperationReportCallback,
) -> None:
    """Run ``operation_count`` random operations on the cluster, chosen reproducibly from ``seed``.

    Raises ModelMismatchError as soon as the cluster differs from ``model``.
    """
    rng = random.Random(seed)  # noqa: S311 - must be reproducible, not secret
    for operation_number in range(1, operation_count + 1):
        operation = rng.choice(model.list_candidate_operations())
        start_time = time.monotonic()
        should_succeed = model.apply(operation, start_time)
        outcome = cluster.perform(operation)
        problems = []
        if outcome.success != should_succeed:
            problems.append(
                f"it {_describe_outcome(outcome.success)}, should have {_describe_outcome(should_succeed)}: "
                f"{outcome.error}"
            )
        problems += cluster.find_differences_after_settling(model)
        report_operation(operation_number, operation, outcome, time.monotonic() - start_time, problems)
        if problems:
            raise ModelMismatchError(f"after operation {operation_number}, {operation}:\n" + "\n".join(problems))


def _describe_outcome(success: bool) -> str:
    return "succeeded" if success else "failed"
