"""The observer counts a task attempt as interrupted only if its process or node died."""

from unittest.mock import MagicMock

import pytest
from ray.core.generated import common_pb2, gcs_pb2

from sage_apps.jobs.losses import OutcomeCounts
from sage_apps.jobs.verdict import JobRunChecker
from sage_apps.observers import advice
from sage_apps.observers.fates import Fates
from sage_apps.on_node.gcs_observer import GcsReader
from sage_results.recording.events import Event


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
def tables(monkeypatch):
    tables = MagicMock()
    tables.get_job_table.return_value = [gcs_pb2.JobTableData(job_id=b"job").SerializeToString()]
    monkeypatch.setenv("RAY_ADDRESS", "127.0.0.1:6379")
    monkeypatch.setattr("ray._raylet.GlobalStateAccessor", lambda _options: tables)
    return tables


@pytest.fixture
def count_outcomes(tables):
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


ACTOR_ID = b"a" * 16
CALL = {"name": "Store.read", "task_type": "ACTOR_TASK", "task_id": b"call" + ACTOR_ID}


def make_actor(reason, **fields):
    cause = {"actor_died_error_context": {"reason": reason}}
    return gcs_pb2.ActorTableData(
        actor_id=ACTOR_ID, job_id=b"job", class_name="Store", state="DEAD", death_cause=cause, **fields
    ).SerializeToString()


def read_fates(tables, actors, attempts):
    tables.get_actor_table.return_value, tables.get_task_events.return_value = actors, attempts
    reader = GcsReader("internal", 0)
    reader.refresh_job_ids()
    return Fates.from_events([Event(0, "fates", "head", reader.read_fates())])


@pytest.mark.parametrize(
    ("actor", "attempt_number", "wanted", "unwanted"),
    [
        (make_actor("NODE_DIED"), 0, "give it max_restarts", "raise"),
        (make_actor("NODE_DIED", max_restarts=1, num_restarts=1), 0, "used up its max_restarts of 1", "give"),
        (make_actor("OWNER_DIED", max_restarts=-1), 0, "detached", "max_restarts"),
        (make_actor("REF_DELETED", max_restarts=-1, num_restarts=1), 0, "give them max_task_retries", "max_restarts"),
        (make_actor("OWNER_DIED", max_restarts=-1, num_restarts=1), 2, "used up their max_task_retries", "give"),
    ],
    ids=["no restarts", "too few restarts", "orphan", "no retries", "too few retries"],
)
def test_an_actor_is_advised_only_what_it_lacks(tables, actor, attempt_number, wanted, unwanted):
    fates = read_fates(tables, [actor], [make_attempt("ACTOR_DIED", attempt_number=attempt_number, **CALL)])
    (hint,) = fates.refine(advice.get_error_advice("ActorDiedError"))
    assert (wanted in hint, unwanted in hint) == (True, False)


@pytest.mark.parametrize("error", ["WorkerCrashedError", "OutOfMemoryError"])
@pytest.mark.parametrize(("retries", "wanted"), [(0, "give it max_retries"), (3, "died 4 times")])
def test_a_task_is_advised_by_its_attempts(tables, error, retries, wanted):
    fates = read_fates(tables, [], [make_attempt("WORKER_DIED", attempt_number=retries)])
    hints = " ".join(fates.refine(advice.get_error_advice(error)))
    assert (wanted in hints, "give" in hints) == (True, not retries)


@pytest.mark.parametrize(("submitted_at", "is_busy"), [(4, False), (6, True)])
def test_an_actor_that_makes_calls_by_itself_is_busy(tables, submitted_at, is_busy):
    attempts = [make_attempt(at=5, **CALL), make_attempt(parent=CALL["task_id"], at=submitted_at)]
    assert bool(read_fates(tables, [make_actor("NODE_DIED")], attempts).dead_busy_actors) == is_busy


def test_an_actor_that_the_application_ended_has_no_fate(tables):
    assert not read_fates(tables, [make_actor("RAY_KILL")], []).actors


@pytest.mark.parametrize(
    ("reason", "message", "outcome"),
    [
        ("RAY_KILL", "Worker running the task (ab) died with exit_type: 1", "unfinished"),
        ("NODE_DIED", "Job finishes (01) as driver exits.", "unfinished"),
        ("NODE_DIED", "Worker running the task (ab) died with exit_type: 0", "failed"),
        ("RAY_KILL", "The worker died unexpectedly", "failed"),
    ],
)
def test_a_call_that_its_ending_caller_never_reported_is_not_lost(tables, count_outcomes, reason, message, outcome):
    tables.get_actor_table.return_value = [make_actor(reason)]
    attempt = gcs_pb2.TaskEvents.FromString(make_attempt("WORKER_DIED", parent=b"call" + ACTOR_ID))
    attempt.state_updates.error_info.error_message = message
    counts = count_outcomes(attempt.SerializeToString())
    assert {key: counts[key] for key in ("failed", "unfinished") if counts[key]} == {outcome: {"step": 1}}
    assert counts["unreported"] == counts["unfinished"]


def test_the_advice_names_the_spared_actors_without_restarts(tables):
    others = [
        gcs_pb2.ActorTableData(actor_id=name.encode(), job_id=b"job", class_name=name, max_restarts=count)
        for name, count in (("Frail", 0), ("Sturdy", -1))
    ]
    fates = read_fates(tables, [make_actor("NODE_DIED"), *(one.SerializeToString() for one in others)], [])
    assert "spared actor Frail, but" in fates.refine([advice.describe_lost_actors([])])[-1]


def test_unreported_calls_are_no_pass_even_if_their_number_varies_without_faults():
    def make_run(**tally):
        counts = OutcomeCounts.from_run("", [Event(0, "tally", "head", tally)])
        return MagicMock(outcome_counts=counts, shared_file_count=None)

    checker = JobRunChecker(MagicMock(), [], make_run(finished={"step": 9}), lambda: make_run(finished={"step": 8}))
    run = make_run(finished={"step": 2}, unfinished={"step": 7}, unreported={"step": 7})
    assert "before reporting" in checker._describe_missing_work(run, "")


@pytest.mark.parametrize(
    ("caller", "error", "count"), [(ACTOR_ID, None, 1), (b"driver", None, 0), (ACTOR_ID, "TASK_CANCELLED", 0)]
)
def test_an_actors_unfinished_calls_are_told_apart(tables, count_outcomes, caller, error, count):
    tables.get_actor_table.return_value = [make_actor("RAY_KILL")]
    attempt = gcs_pb2.TaskEvents.FromString(make_attempt(error, parent=b"call" + caller))
    attempt.state_updates.state_ts_ns.pop(common_pb2.FINISHED, None)
    counts = count_outcomes(attempt.SerializeToString())
    assert (counts["unfinished"], counts["left_by_actors"].get("step", 0)) == ({"step": 1}, count)
    assert ("step" in counts["made_by_actors"]) == (caller == ACTOR_ID)


@pytest.mark.parametrize(
    ("module", "is_library"),
    [
        ("ray.util.multiprocessing.pool", True),
        ("engine.runners", True),
        ("__main__", False),
        ("shop.store", False),
        ("stray.store", False),
    ],
)
def test_only_the_applications_own_actors_are_advised_max_restarts(tables, tmp_path, module, is_library):
    (tmp_path / "stray").mkdir()
    (tmp_path / "engine.py").touch()
    descriptor = {"python_function_descriptor": {"module_name": module}}
    tables.get_actor_table.return_value = [make_actor("NODE_DIED", function_descriptor=descriptor)]
    reader = GcsReader("internal", 0, [str(tmp_path)])
    reader.refresh_job_ids()
    events = [Event(0, "tally", "", reader.count_task_and_actor_outcomes()), Event(0, "fates", "", reader.read_fates())]
    counts = OutcomeCounts.from_run("", events)
    (hint,) = counts.fates.refine(advice.get_error_advice("ActorDiedError"))
    assert ("max_restarts" in hint, f"the library {module}" in hint) == (not is_library, is_library)
    assert bool(counts.fates.classes_without_restarts) != is_library
    assert bool(counts.advise_on_dead_actors(OutcomeCounts.from_run("", []))) != is_library
