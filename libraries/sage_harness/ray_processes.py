"""Reads Ray's tasks, actors and raylet settings from a node's process table."""

from __future__ import annotations

import json
import re

from sage_lab.faults.agent import find_own_pids
from sage_lab.faults.on_node.actor_faults import RAY_INTERNAL_PROCESS_NAMES
from sage_lab.providers import Machine

WORK = "ray::"
"""The prefix of a worker process's title. It is followed by the name of the task or actor, or by IDLE."""
NON_APPLICATION_TITLE_PATTERN = rf"IDLE|(SPILL|RESTORE|DELETE)_|({'|'.join(RAY_INTERNAL_PROCESS_NAMES.split())})\b"
"""Matches the titles of processes that run no application code."""
_REPLICA_TITLE_PATTERN = re.compile(r"ServeReplica:.*?:([^:.]+)")
_DETECT_FINISHED_TASKS_SCRIPT = """
for process in $(ps -eo pid=,args= | grep -E '^ *[0-9]+ ray::IDLE' | awk '{print $1}'); do
    grep -qsE '^:(task|actor)_name:' "$0"/session_latest/logs/worker-*-"$process".out && exit
done
exit 1
"""


def list_own_processes(node: Machine, program: str = "") -> dict[str, str]:
    """Return ``{pid: command line}`` of all processes or of one program. On a shared machine, only the lab's count."""
    lines = node.run(["ps", *(["-C", program] if program else ["-e"]), "-o", "pid=,args=", "-ww"]).stdout.splitlines()
    own_pids = find_own_pids(node)
    rows = (line.strip().partition(" ") for line in lines)
    return {pid: command for pid, _, command in rows if pid.isdigit() and (own_pids is None or int(pid) in own_pids)}


def list_ray_worker_titles(node: Machine) -> list[str]:
    """Return the titles of the Ray worker processes on a node.

    A title is the name of a task, an actor or an actor method. An idle process has the title IDLE.
    """
    command_lines = list_own_processes(node).values()
    return [process.removeprefix(WORK).strip() for process in command_lines if process.startswith(WORK)]


def list_tasks_and_actors(node: Machine) -> list[str]:
    """Return the names of the application tasks and actors that are currently running on a node."""
    return [title for title in list_ray_worker_titles(node) if not re.match(NON_APPLICATION_TITLE_PATTERN, title)]


def find_application_processes(node: Machine) -> dict[str, str]:
    """Return ``{pid: process title}`` for the processes on a node that run an application's task or actor."""
    titles = {pid: line.removeprefix(WORK) for pid, line in list_own_processes(node).items() if line.startswith(WORK)}
    return {pid: title for pid, title in titles.items() if not re.match(NON_APPLICATION_TITLE_PATTERN, title)}


def has_run_task_or_actor(node: Machine, ray_directory: str) -> bool:
    """Return whether a node is running a task or actor, or has run one for a job that is still active.

    A Ray worker process stays alive, idle, until its job ends. The logs of idle workers therefore show whether the job
    has run a task or actor on the node.
    """
    return (
        bool(list_tasks_and_actors(node))
        or not node.run(["sh", "-c", _DETECT_FINISHED_TASKS_SCRIPT, ray_directory]).returncode
    )


def list_replica_deployment_names(node: Machine) -> list[str]:
    """Return the deployment name of each Ray Serve replica on a node."""
    return [match[1] for match in map(_REPLICA_TITLE_PATTERN.match, list_ray_worker_titles(node)) if match]


def find_replica_deployments(node: Machine) -> dict[str, str]:
    """Return ``{pid: deployment name}`` for the Ray Serve replicas on a node."""
    titles = find_application_processes(node)
    return {pid: match[1] for pid, title in titles.items() if (match := _REPLICA_TITLE_PATTERN.match(title))}


def kill_replicas(node: Machine) -> None:
    """Kill the processes of all Ray Serve replicas on a node."""
    if pids := find_replica_deployments(node):
        node.run(["kill", "-KILL", *pids])


def read_raylet_option(node: Machine, name: str) -> str:
    """Return the value of a command-line option of the node's raylet, or an empty string if no raylet is running."""
    raylet_command_line = "\n".join(list_own_processes(node, "raylet").values())
    values = re.findall(rf" --{re.escape(name)}=(.*?)(?= --|$)", raylet_command_line, re.MULTILINE)
    return str(values[-1]).strip() if values else ""


def read_node_labels(node: Machine) -> dict[str, str]:
    """Return the Ray labels of a node."""
    labels: dict[str, str] = json.loads(read_raylet_option(node, "labels") or "{}")
    return labels


def read_node_resources(node: Machine) -> dict[str, float]:
    """Return the amount of each Ray resource, such as CPU and GPU, that a node offers."""
    names_and_amounts = read_raylet_option(node, "static_resource_list").split(",")
    return {name: float(amount) for name, amount in zip(names_and_amounts[::2], names_and_amounts[1::2], strict=False)}
