"""Faults that kill one Ray actor, or only the processes that it has started."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node import ownership, processes
from sage_lab.faults.on_node.effect import CannotApplyFaultError
from sage_lab.faults.on_node.process_faults import SignalEffect

RAY_INTERNAL_PROCESS_NAMES = """
    DashboardAgent RuntimeEnvAgent JobSupervisor ServeController ServeControllerAvatar ProxyActor HAProxyManager
    _StatsActor _StatsSummaryActor _UsageCollectionActor _AutoscalingCoordinatorActor AutoscalingRequester
    ActorLocationTracker DatasetManager SplitCoordinator TrainController TrainStateActor SynchronizationActor
    PlacementGroupCleaner PreemptionWatcher TunerInternal ShuffleFileServer PushSplitCoordinator
    NodeMonitor FooterReader
"""
"""Ray's agents, and the actors that its libraries start for their own bookkeeping."""
ANY_REPLICA = "ServeReplica"


class ActorSignalEffect(SignalEffect):
    """Signals the oldest matching actor, or all of its descendants if the plan's ``children`` is true."""

    def prepare(self) -> dict[str, Any]:
        if victims := find_victims(self.plan)["processes"]:
            return {"processes": victims}
        wanted = f"actor '{self.plan['actor']}'" if self.plan["actor"] else "actor of an application"
        names = {_read_actor_class(pid) for pid, _ in ownership.find_by_role("worker")}
        others = ", ".join(sorted(filter(_is_application_class, names))) or "none"
        raise CannotApplyFaultError(
            f"no {wanted} {'has a child process' if self.plan['children'] else 'runs'} here; actors here: {others}"
        )


def find_victims(plan: dict[str, Any]) -> dict[str, list[list[int]]]:
    """Return the pid and start time of each process that the fault would kill now, under the key ``processes``."""
    for pid, start_time in sorted(ownership.find_by_role("worker"), key=lambda process: process[1]):
        name = _read_actor_class(pid)
        is_wanted = is_named(name, plan["actor"]) if plan["actor"] else _is_application_class(name)
        if is_wanted and (victims := _list_descendants(pid) if plan["children"] else [[pid, start_time]]):
            return {"processes": victims}
    return {"processes": []}


def is_named(class_name: str, wanted: str) -> bool:
    """Return whether ``wanted`` names an actor class, or a replica's deployment. Case and separators are ignored."""
    names = [class_name]
    if class_name.startswith(f"{ANY_REPLICA}:"):
        names += [ANY_REPLICA, class_name.partition(":")[2], class_name.rpartition(":")[2]]
    return bool(class_name) and _normalise(wanted) in map(_normalise, names)


def _normalise(name: str) -> str:
    return re.sub(r"[\s_-]+", " ", name.lower()).strip()


def _is_application_class(name: str) -> bool:
    return bool(name) and name not in RAY_INTERNAL_PROCESS_NAMES.split()


def _read_actor_class(pid: int) -> str:
    """Return the class of the actor in a worker process, or an empty string if it has none.

    An idle actor's title looks like a task's, so the class is read from the mark that Ray writes to the worker's log.
    """
    title = "".join(processes.read_command_line(pid)[:1]).strip().removeprefix("ray::")
    if title.startswith(f"{ANY_REPLICA}:"):
        prefix, _, deployment = title.rpartition(":")
        return f"{prefix}:{deployment.partition('.')[0]}"
    with suppress(FileNotFoundError, ProcessLookupError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                if descriptor.readlink().match("worker-*.out"):
                    return _read_actor_mark(descriptor)
    return ""


def _read_actor_mark(log: Path) -> str:
    with log.open(encoding="utf-8", errors="replace") as lines:
        return next((line.strip().split(":", 2)[2] for line in lines if line.startswith(":actor_name:")), "")


def _list_descendants(ancestor: int) -> list[list[int]]:
    return [
        [pid, start_time]
        for pid in processes.iter_pids()
        if pid != ancestor
        and ancestor in processes.iter_pid_and_ancestors(pid)
        and processes.read_state(pid, start_time := processes.read_start_time(pid))
    ]
