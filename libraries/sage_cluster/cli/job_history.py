"""Deletes the records of ended jobs, and finds the output of a job that Ray no longer has."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Sequence
from contextlib import closing
from typing import TYPE_CHECKING, Any

import click

from sage_cluster.cli.job_client import get_declared_name
from sage_cluster.cli.job_outcome import EXIT_STATUS_AND_TEXT_BY_STATE
from sage_cluster.cli.passphrases import ask_for_passphrases
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SageError
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.ssh.pool import map_in_parallel

if TYPE_CHECKING:
    from sage_cluster.cli.call import CliInvocation

SECONDS_BY_UNIT = {"s": 1, "m": 60, "h": 3600, "d": 86400}
AGE_PATTERN = re.compile(r"(\d{1,9}(?:\.\d+)?) ?([smhd])")
Job = dict[str, Any]


def parse_age(text: str) -> float:
    """Return the seconds of an age such as "7d". Raises BadParameter."""
    if not (match := AGE_PATTERN.fullmatch(text.strip())):
        raise click.BadParameter(
            f"{text!r} is no age; write a number and one of s, m, h or d, such as 7d", param_hint="--older-than"
        )
    return float(match[1]) * SECONDS_BY_UNIT[match[2]]


def select_old_jobs(jobs: Sequence[Job], age_seconds: float, declared_names: Collection[str]) -> list[Job]:
    """Return the jobs that ended more than ``age_seconds`` ago, and whose records may be deleted."""
    ended_before_ms = (time.time() - age_seconds) * 1000
    needed_ids = _find_needed_runs(jobs, declared_names)
    return [
        job
        for job in jobs
        if job.get("submission_id")
        and job["status"] in EXIT_STATUS_AND_TEXT_BY_STATE
        and job["submission_id"] not in needed_ids
        and 0 < (job.get("end_time") or job.get("start_time") or 0) <= ended_before_ms
    ]


def check_deletable(jobs: Sequence[Job], submission_ids: Collection[str], declared_names: Collection[str]) -> None:
    """Raise NodeError unless all records with these ids may be deleted. ``jobs`` lists all jobs, oldest first."""
    needed_ids = _find_needed_runs(jobs, declared_names)
    for job in jobs:
        if (name := job.get("submission_id")) not in submission_ids:
            continue
        if job["status"] not in EXIT_STATUS_AND_TEXT_BY_STATE:
            raise NodeError(
                f"the job {name} has not ended, so nothing was deleted",
                where="head",
                fix=f"stop it first: sage-cluster job stop {name}; a job that no node has room for ends only when such "
                "a node joins, or the head restarts",
            )
        if name in needed_ids:
            raise NodeError(
                f"{name} is the latest run of a declared job that has not succeeded, so nothing was deleted",
                where="head",
                fix="its retries and status need that record; first remove the job from work.jobs, and reconcile",
            )


def _find_needed_runs(jobs: Sequence[Job], declared_names: Collection[str]) -> set[str]:
    """Return the id of each declared job's latest run, unless it succeeded. The head records a success by itself."""
    latest_runs = {get_declared_name(job): job for job in jobs}
    return {
        run["submission_id"]
        for name, run in latest_runs.items()
        if name in declared_names and run["status"] != "SUCCEEDED"
    }


def print_saved_output(call: CliInvocation, name: str) -> bool:
    """Print a job's output from the logs on the head, or else on a worker. Return whether a node had it."""
    ask_for_passphrases(call)
    with closing(ClusterContext.of(call.config_manager)) as context:
        config = context.config.load()
        for nodes in ([get_head_node(config)], get_worker_nodes(config)):
            for node, output in map_in_parallel(
                nodes, lambda node: context.nodes.read_job_output(node, name), config.ssh.max_connections
            ):
                if not isinstance(output, SageError) and output["path"]:
                    extent = "the output" if output["is_whole"] else "the end of the output"
                    click.echo(f"this is {extent} that is saved on {node.name}, in {output['path']}", err=True)
                    click.echo(output["text"], nl=False)
                    return True
    return False
