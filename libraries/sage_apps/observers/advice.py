"""Suggests settings that would help an application, based on the errors in its output."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from enum import Enum, auto

KEEPALIVE_ENV_VAR = "RAY_grpc_client_keepalive_time_ms"
RAY_DEFAULT_KEEPALIVE_MS = "300000"
_MAX_FAILURES_ADVICE = "set max_failures in the FailureConfig of its RunConfig, and remove fail_fast if it is set"
LOST_TRIAL_ADVICE = f"a trial of Ray Tune was not run again: {_MAX_FAILURES_ADVICE}"
LOST_TASK_ADVICE = "a task died and was not run again: give it max_retries"
UNRETRIED_EXCEPTION_ADVICE = (
    "a call raised an exception and was not repeated: retry it in the job, or give it retry_exceptions"
)
LOST_ACTOR_ADVICE = (
    "an actor was away: give it max_restarts, and its calls max_task_retries if they may be executed twice; "
    "a restart loses its state, unless its constructor restores it"
)
USED_UP_FAILURES_ADVICE = (
    "the run was restarted until it had used up its max_failures: raise it, or fix what fails again"
)
MEMORY_ADVICE = "a node ran out of memory: use less data, or name a topology with larger nodes in SAGE_LAB_TOPOLOGY"
MEMORY_AND_RETRIES_ADVICE = (
    f"{MEMORY_ADVICE}; under 'memory hog', which fills a node of any size, give tasks max_retries, "
    "and actors max_restarts and max_task_retries"
)
MISSING_MODULE_ADVICE = "a module is missing: name its directory in working_dir=, or its package in requirements="
SETUP_ADVICE_BY_PATTERN = {
    "ModuleNotFoundError": MISSING_MODULE_ADVICE,
    "When connecting to an existing cluster": (
        "on any cluster, ray.init() refuses resources such as num_cpus: remove them from that call"
    ),
    "Unable to set up cluster storage": "nodes need shared storage: set the RunConfig's storage_path to $SHARED_DIR",
    "Temporary failure in name resolution|Network is unreachable": (
        "the lab has no internet access: put the files that it downloads into working_dir="
    ),
    "OutOfMemoryError|killed due to (the node running low on )?memory": MEMORY_AND_RETRIES_ADVICE,
}
"""Advice for setup errors. A setup error takes priority because it explains any other error in the same output."""
STORAGE_FAULT_ADVICE = (
    "storage was full or away: retry the access with a delay, or allow enough restarts to outlast the fault"
)
TUNE_TRAIN_ADVICE_BY_PATTERN = {
    "Trials did not complete|TuneError": LOST_TRIAL_ADVICE,
    "TrainingFailedError|WorkerGroupError|ControllerError": (
        f"Ray Train did not restart its workers: {_MAX_FAILURES_ADVICE}"
    ),
}
"""Advice for Ray Tune and Ray Train errors. They take priority because they explain any accompanying Ray Core error."""
RAY_CORE_ADVICE_BY_PATTERN = {
    "WorkerCrashedError|NodeDiedError|LocalRayletDiedError": LOST_TASK_ADVICE,
    "ActorDiedError|ActorUnavailableError": LOST_ACTOR_ADVICE,
    "TaskUnschedulableError|ActorUnschedulableError": (
        "work is bound to a node that is gone or too small: use soft=True in its NodeAffinitySchedulingStrategy, "
        "or head.num_cpus=1 for work on the head, such as paths with local://"
    ),
    "ObjectLostError|OwnerDiedError|ObjectReconstructionFailed": (
        "an object was lost: return it from a task, which Ray can run again, instead of putting it with ray.put"
    ),
}
FILE_ADVICE_BY_PATTERN = {
    "FileNotFoundError": (
        "a file is missing: upload its directory with working_dir=, and if git ignores it, add !NAME to .rayignore; "
        "files that one node writes for another belong in $SHARED_DIR"
    ),
}
POWER_CUT_ADVICE = (
    "Ray learns of a task on a node that lost its power only by gRPC's keepalive, after 5 minutes: "
    "set cluster.keepalive to 10 (or RAY_grpc_client_keepalive_time_ms=60000), or allow 'finish within 10 min'"
)
HANG_ADVICE = (
    "check whether the job waits forever for a lost task or actor, "
    "or allow more time with the promise 'finish within 10 min'"
)
FAULT_TOLERANCE_ADVICE_TEXTS = {*TUNE_TRAIN_ADVICE_BY_PATTERN.values(), LOST_TASK_ADVICE, LOST_ACTOR_ADVICE}


class RunConditions(Enum):
    """The fault conditions of an application's run, used to select relevant troubleshooting advice."""

    NO_FAULT = auto()
    FAULT = auto()
    STORAGE_FAULT = auto()
    SLOW_FAILOVER = auto()
    """A node lost power, and Ray's default gRPC keepalive interval makes Ray slow to notice."""


class LostActorAdvice(str):
    """General advice on lost actors, which `Fates.refine` replaces if Ray has recorded what became of them."""

    __slots__ = ()


def has_used_up_max_failures(output: str) -> bool:
    """Return whether Ray Train or Tune has restarted a run, and has then given it up."""
    counts = re.findall(r"Error count: (\d+) \(max allowed: (\d+)\)", output)
    trial_failures = Counter(re.findall(r"Trial task failed for trial (\S+)", output))
    return any(int(count) > int(limit) > 0 for count, limit in counts) or max(trial_failures.values(), default=0) > 1


def describe_lost_actors(class_names: Iterable[str]) -> str:
    """Return the advice for actors of these classes that have died."""
    names = ", ".join(sorted(set(class_names)))
    return LostActorAdvice(LOST_ACTOR_ADVICE.replace("an actor", f"actor {names}", 1) if names else LOST_ACTOR_ADVICE)


def get_hang_advice(output: str, conditions: RunConditions = RunConditions.SLOW_FAILOVER) -> list[str]:
    """Return troubleshooting advice for a job that did not finish in time."""
    advice = POWER_CUT_ADVICE if conditions is RunConditions.SLOW_FAILOVER else HANG_ADVICE
    return [advice] * ("has been marked dead" in output) + get_error_advice(output, conditions)


def get_error_advice(output: str, conditions: RunConditions = RunConditions.FAULT) -> list[str]:
    """Return troubleshooting advice for the errors in an application's output.

    The list is empty if no error is recognised.
    """
    if conditions is RunConditions.STORAGE_FAULT:  # Ray Train reports this as a wrong storage_path
        return [STORAGE_FAULT_ADVICE]
    irrelevant_advice = FAULT_TOLERANCE_ADVICE_TEXTS if conditions is RunConditions.NO_FAULT else set()
    for advice_by_pattern in (
        SETUP_ADVICE_BY_PATTERN,
        TUNE_TRAIN_ADVICE_BY_PATTERN,
        RAY_CORE_ADVICE_BY_PATTERN,
        FILE_ADVICE_BY_PATTERN,
    ):
        if advice := [
            text
            for error_pattern, text in advice_by_pattern.items()
            if text not in irrelevant_advice and re.search(error_pattern, output)
        ]:
            if advice_by_pattern is TUNE_TRAIN_ADVICE_BY_PATTERN and has_used_up_max_failures(output):
                return [USED_UP_FAILURES_ADVICE]
            specific_advice = {
                LOST_ACTOR_ADVICE: describe_lost_actors(re.findall(r"\bclass_name: (\w+)", output)),
                MISSING_MODULE_ADVICE: _describe_missing_module(output),
            }
            return [specific_advice.get(text, text) for text in advice]
    return []


def _describe_missing_module(output: str) -> str:
    names = re.findall(r"ModuleNotFoundError: No module named '(\w+)", output)
    return MISSING_MODULE_ADVICE.replace("a module", f"the module {names[-1]}") if names else MISSING_MODULE_ADVICE
