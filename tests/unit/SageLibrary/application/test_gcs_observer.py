"""The observer counts a task attempt as interrupted only if its process or node died."""

from unittest.mock import MagicMock

import pytest
from ray.core.generated import common_pb2, gcs_pb2

from SageLibrary.application.on_node.gcs_observer import GcsReader


def make_attempt(error=None, name="step", task_type="NORMAL_TASK", attempt_number=0, task_id=b"task", parent=b"", at=1):
    return gcs_pb2.TaskEvents(
        task_id=task_id,
        job_id=b"job",
        attempt_number=attempt_number,
        task_info={"func_or_class_name": name, "type": task_type, "parent_task_id": parent},
        state_updates={
            "state_ts_ns": {common_pb2.FAILED if error else common_pb2.FINISHED: at},
            "error_info": {"error_type": error} if error else None,
        },
    ).SerializeToString()


@pytest.fixture
def count_outcomes(monkeypatch):
    tables = MagicMock()
    tables.get_job_table.return_value = [gcs_pb2.JobTableData(job_id=b"job").SerializeToString()]
    monkeypatch.setenv("RAY_ADDRESS", "127.0.0.1:6379")
    monkeypatch.setattr("ray._raylet.GlobalStateAccessor", lambda _options: tables)

    def count(*attempts):
        tables.get_task_events.return_value = attempts
        reader = GcsReader("internal", 0)
        reader.refresh_job_ids()
        return reader.count_task_and_actor_outcomes()

    return count


@pytest.mark.parametrize("error", ["NODE_DIED", "WORKER_DIED"])
def test_a_retried_task_is_interrupted_and_finished_but_not_failed(count_outcomes, error):
    counts = count_outcomes(make_attempt(attempt_number=1), make_attempt(error))
    assert (counts["interrupted"], counts["finished"], counts["failed"]) == ({"step": 1}, {"step": 1}, {})


@pytest.mark.parametrize(
    "attempt",
    [
        pytest.param(make_attempt(), id="finished"),
        pytest.param(make_attempt("TASK_CANCELLED"), id="cancelled"),
        pytest.param(make_attempt("TASK_EXECUTION_EXCEPTION"), id="raised an exception"),
        pytest.param(make_attempt("NODE_DIED", name="internal"), id="internal to Ray"),
        pytest.param(make_attempt("NODE_DIED", task_type="ACTOR_TASK"), id="actor method"),
    ],
)
def test_other_attempts_are_not_interrupted_tasks(count_outcomes, attempt):
    assert count_outcomes(attempt)["interrupted"] == {}


@pytest.mark.parametrize(("error", "raised"), [("TASK_EXECUTION_EXCEPTION", {"step": 1}), ("NODE_DIED", {})])
def test_an_exception_is_told_apart_from_a_death(count_outcomes, error, raised):
    counts = count_outcomes(make_attempt(error))
    assert (counts["failed"], counts["raised"]) == ({"step": 1}, raised)


@pytest.mark.parametrize(("submitted_at", "failed"), [(2, {}), (6, {"child": 1, "grandchild": 1})])
def test_the_children_of_a_retried_attempt_are_not_lost(count_outcomes, submitted_at, failed):
    counts = count_outcomes(
        make_attempt("NODE_DIED"),
        make_attempt(attempt_number=1, at=5),
        make_attempt("WORKER_DIED", "child", task_id=b"child", parent=b"task", at=submitted_at),
        make_attempt("WORKER_DIED", "grandchild", task_id=b"grandchild", parent=b"child", at=submitted_at + 1),
    )
    assert counts["failed"] == failed
