"""A task that fails is journalled, unless the supervisor interrupted it."""

from types import SimpleNamespace

import pytest

from sage_cluster import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import UNFINISHED_OPERATIONS_KEY, IntentCache
from sage_cluster.errors import ConnectionLostError
from sage_cluster.supervision import job_retries
from sage_cluster.supervision.health_checks import HealthCheckRunner
from sage_cluster.supervision.maintenance import MaintenanceTasks
from sage_cluster.supervision.repair import Repairer


@pytest.mark.parametrize(("is_interrupted", "events"), [(False, ["repair failed"]), (True, [])])
def test_only_a_task_that_was_not_interrupted_has_failed(tmp_path, is_interrupted, events):
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head}\n")
    context = ClusterContext.of(ConfigManager(path))
    repairer = Repairer(context)
    tasks = MaintenanceTasks(repairer, SimpleNamespace(), HealthCheckRunner(context), may_repair=lambda: True)

    def task():
        if is_interrupted:
            repairer.interrupt()
        raise ConnectionLostError("the connection broke", where="head")

    end_after_one_attempt = SimpleNamespace(wait=lambda _: tasks.stop())
    tasks._run_task_loop("work", task, end_after_one_attempt)
    assert [event["event"] for event in context.journal.last()] == events


@pytest.mark.parametrize(("have_all_ended", "expected_polls"), [(False, 3), (True, 1)])
def test_ended_jobs_are_polled_again_after_an_operation(tmp_path, monkeypatch, have_all_ended, expected_polls):
    path, polls = tmp_path / "config.yaml", []
    path.write_text("head: {host: head}\n")
    answer = {"failed": [], "have_all_ended": have_all_ended}
    monkeypatch.setattr(job_retries, "FAILED_JOB_POLL_SECONDS", 0)
    monkeypatch.setattr(job_retries.DeclaredWork, "poll_jobs", lambda _: polls.append(1) or answer)
    retrier = job_retries.JobRetrier(Repairer(ClusterContext.of(ConfigManager(path))))
    for _ in range(3):
        retrier.poll_or_submit_retries(has_all_workers=True)
    assert len(polls) == expected_polls
    IntentCache(path).add("head", {UNFINISHED_OPERATIONS_KEY: (1, 0, "", "a colleague")})
    retrier.poll_or_submit_retries(has_all_workers=True)
    assert len(polls) == expected_polls + 1
