"""Training must go on from its checkpoint, as shown by the records that Train and Tune write."""

import json
from itertools import count

import pytest

from sage_apps.jobs.resumption import SAVE_CHECKPOINT_ADVICE, Resumption
from sage_apps.jobs.training import TrainingHistory
from sage_apps.on_node.training_logs import TrainingLogs
from sage_results.recording.events import Event

NOISE = count(1)
METRICS = {
    "epoch": lambda epoch, _: {"epoch": epoch},
    "epoch from zero": lambda epoch, _: {"epoch": epoch - 1, "epoch_time": 1 / next(NOISE)},
    "steps since the start": lambda _, index: {"step": index},
    "both counters": lambda epoch, index: {"epoch": epoch, "step": index},
    "coarse counter": lambda epoch, _: {"epoch": epoch // 8},
    "seeded loss": lambda epoch, _: {"loss": 1 / epoch},
    "random loss": lambda *_: {"loss": 1 / next(NOISE)},
    "nothing": lambda *_: {},
}
WHOLE, BEFORE, AFTER = range(1, 11), range(1, 7), range(6, 11)
RESULTS = "artifacts/today/search/driver_artifacts/trial_a/result.json"
CREATED = "Checkpoint successfully created at: Checkpoint(filesystem=local, path=/s/trial_a/checkpoint_{})"


def append(path, line):
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        print(line, file=file)


def write_report(session, library, pid, index, epoch, metrics, saves):
    if library.startswith("train"):
        checkpoint = "Checkpoint(filesystem=local, path=/s/run/c)" if saves else None
        number = 6 * pid + index  # Ray continues its count after a restart
        report = f"Reporting training result {number}: TrainingReport(checkpoint={checkpoint}, metrics={metrics})"
        for rank in (0, 1):
            for message in [CREATED.format(epoch)] * saves + [report] * (library == "train"):
                entry = {"message": message, "run_name": "run", "world_rank": rank, "process": pid}
                for log in ("app",) if message == report else ("app", "sys"):
                    append(session / f"logs/train/ray-train-{log}-worker-{pid}{rank}.log", json.dumps(entry))
        return
    result = {"trial_id": "a_00000", "node_ip": "n", "pid": pid, "iterations_since_restore": index, **metrics}
    if library == "class":
        result |= {"training_iteration": epoch, "done": epoch == 10}
        append(session / f"logs/worker-a-01-{pid}.err", CREATED.format(epoch) * saves)
    else:
        result |= {"training_iteration": 6 * pid + index, "checkpoint_dir_name": "c" if saves else None}
        result["done"] = library == "stopped" and result["training_iteration"] == 10
    append(session / RESULTS, json.dumps(result))


@pytest.fixture
def train(tmp_path_factory):
    """Return a function that judges attempts of one epoch a second, each of which a fault ends at once."""

    def judge(library, *attempts, metrics="epoch", saved=WHOLE, normal=(WHOLE,)):
        def record(attempts):
            session, events, ends, clock = tmp_path_factory.mktemp("session"), [], [], count()
            logs = TrainingLogs(session)
            for pid, epochs in enumerate(attempts):
                for index, epoch in enumerate(epochs, 1):
                    write_report(session, library, pid, index, epoch, METRICS[metrics](epoch, index), epoch in saved)
                    events.append(Event(next(clock), "training", "", {"records": logs.read_new_records([str(pid)])}))
                ends.append(next(clock))
            return TrainingHistory.from_events({"head": events}), ends

        history, ends = record(attempts)
        return Resumption.from_histories(history, record(normal)[0], ends)

    return judge


def get_state(resumption, is_moment_chosen=False):
    result = resumption.check(is_moment_chosen=is_moment_chosen)
    return result and result.state


@pytest.mark.parametrize("library", ["train", "train 2.49", "tune"])
@pytest.mark.parametrize("metrics", METRICS)
def test_only_training_that_begins_again_fails(train, library, metrics):
    resumed, ignored = (train(library, BEFORE, rest, metrics=metrics) for rest in (AFTER, WHOLE))
    assert (get_state(resumed), get_state(ignored)) == ("held", "broken")
    assert "repeated 1 of 6" in resumed.note
    assert "get_checkpoint" in ignored.check(is_moment_chosen=True).advice[0]


@pytest.mark.parametrize(("metrics", "rest", "state"), [("nothing", AFTER, "held"), ("epoch", WHOLE, "broken")])
def test_a_trainable_class_is_judged_too(train, metrics, rest, state):
    assert get_state(train("class", BEFORE, rest, metrics=metrics, saved=[5])) == state


def test_each_restart_has_its_position_and_cost(train):
    resumption = train("train", BEFORE, range(5, 10), range(9, 11), saved=[4, 8])
    assert "resumed at epoch 5, and repeated 2 of 6 reported steps (2.0 s)" in resumption.note
    assert "resumed at epoch 9" in resumption.note
    assert "repeated reports 3" in map(str, resumption.list_figures())


def test_a_second_restart_from_zero_fails(train):
    assert get_state(train("train", BEFORE, range(6, 9), WHOLE)) == "broken"


@pytest.mark.parametrize(
    ("metrics", "state"), [("epoch", "broken"), ("seeded loss", "broken"), ("random loss", "not shown")]
)
def test_a_trial_that_tune_stops_on_time_has_not_resumed(train, metrics, state):
    assert get_state(train("stopped", BEFORE, range(1, 5), metrics=metrics)) == state


def test_a_checkpoint_that_ray_may_not_know_of_is_not_held_against_the_job(train):
    resumption = train("train", range(1, 3), WHOLE)
    assert (get_state(resumption), get_state(resumption, is_moment_chosen=True)) == ("not shown", None)


@pytest.mark.parametrize("saved", [[], [10]])
def test_a_job_without_a_useful_checkpoint_is_told_so(train, saved):
    resumption = train("train", BEFORE, WHOLE, saved=saved)
    assert (get_state(resumption), resumption.advice) == (None, [SAVE_CHECKPOINT_ADVICE])
    assert not resumption.baseline.can_resume


def test_a_job_may_keep_its_own_checkpoints(train):
    resumption = train("train", BEFORE, AFTER, saved=[])
    assert (get_state(resumption), resumption.advice) == ("held", [])


def test_no_restart_is_no_proof_of_resuming(train):
    assert get_state(train("train", WHOLE)) is None


def test_a_job_may_start_over_by_design(train):
    assert get_state(train("train", BEFORE, AFTER, WHOLE, normal=(WHOLE, WHOLE))) == "held"


def test_a_result_file_that_tune_rewinds_loses_and_repeats_nothing(tmp_path):
    logs, events = TrainingLogs(tmp_path), []
    for reports in ([(0, 1), (0, 2)], [(0, 1), (1, 1), (1, 2)]):
        for pid, index in reports:
            write_report(tmp_path, "tune", pid, index, index, {}, saves=True)
        append(tmp_path / RESULTS, '{"torn' + "." * len(reports))
        events.append(Event(len(events), "training", "", {"records": logs.read_new_records(())}))
        (tmp_path / RESULTS).unlink()
    assert list(map(len, TrainingHistory.from_events({"head": events}).attempts)) == [2, 2]


@pytest.mark.parametrize(("is_after_reboot", "expected"), [(False, 0), (True, 2)])
def test_existing_files_count_only_if_they_grow_after_a_reboot(tmp_path, is_after_reboot, expected):
    write_report(tmp_path, "tune", 0, 1, 1, {}, saves=True)
    logs = TrainingLogs(tmp_path, is_after_reboot=is_after_reboot)
    assert not logs.read_new_records(())
    write_report(tmp_path, "tune", 0, 2, 2, {}, saves=True)
    assert len(logs.read_new_records(())) == expected


@pytest.mark.parametrize(("lacking_steps", "state"), [(4, "broken"), (0, "held")], ids=["skipped", "report lost"])
def test_a_missing_epoch_breaks_the_promise_only_if_its_steps_are_missing_too(train, monkeypatch, lacking_steps, state):
    def count_steps(epoch, index):
        return {"epoch": epoch, "global_step": 4 * epoch - lacking_steps * (index < epoch)}

    monkeypatch.setitem(METRICS, "steps", count_steps)
    result = train("train", BEFORE, range(8, 11), metrics="steps").check(is_moment_chosen=False)
    assert (result.state, "global_step 36, and at 40" in str(result)) == (state, bool(lacking_steps))
