"""A task that fails is journalled, unless the supervisor interrupted it."""

from types import SimpleNamespace

import pytest

from sage_cluster import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.errors import ConnectionLostError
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
