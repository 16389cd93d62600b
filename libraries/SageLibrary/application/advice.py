"""The setting that would help an application, by the errors in its output."""

from __future__ import annotations

import re

OF_LIBRARIES = {
    "Trials did not complete|TuneError": (
        "a trial of Ray Tune was not run again: set max_failures in the FailureConfig of its RunConfig, "
        "and its storage_path to $SHARED_DIR"
    ),
    "TrainingFailedError|WorkerGroupError|ControllerError": (
        "Ray Train did not restart its workers: set max_failures in the FailureConfig of its RunConfig, "
        "and its storage_path to $SHARED_DIR"
    ),
    "ModuleNotFoundError": "a module is missing: name its directory in working_dir=, or its package in requirements=",
    "No available node types can fulfill|cannot be scheduled right now": (
        "it needs more resources than the nodes have, one CPU each by default: use 'Declare Worker'"
    ),
}
"""These explain errors of Ray Core that come with them."""
OF_RAY_CORE = {
    "WorkerCrashedError|NodeDiedError|LocalRayletDiedError": "a task died and was not run again: give it max_retries",
    "ActorDiedError|ActorUnavailableError": (
        "an actor was away: give it max_restarts, and its calls max_task_retries if they may be executed twice"
    ),
    "ObjectLostError|OwnerDiedError|ObjectReconstructionFailed": (
        "an object was lost: return it from a task, which Ray can run again, instead of putting it with ray.put"
    ),
}
AFTER_POWER_CUT = (
    "Ray learns of a task on a node that lost its power only by gRPC's keepalive, after 5 minutes: "
    "set RAY_grpc_client_keepalive_time_ms=60000 in the job's environment, or allow 'finish within 10 min'"
)


def advice_for_hang(output: str) -> list[str]:
    """What would help a job that did not end."""
    return [AFTER_POWER_CUT] if "has been marked dead" in output else advice_for(output)


def advice_for(output: str) -> list[str]:
    """What to change in the application or its test; nothing for errors that are not known."""
    for table in (OF_LIBRARIES, OF_RAY_CORE):
        if found := [text for errors, text in table.items() if re.search(errors, output)]:
            return found
    return []
