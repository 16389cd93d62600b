"""Seeded properties of the judges: worse is never better, and format, load and missing evidence excuse nothing."""

import json
import random
from dataclasses import asdict, dataclass, replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from sage_apps.driver import ProgramResult
from sage_apps.jobs.losses import OutcomeCounts
from sage_apps.jobs.result_files import ResultContent
from sage_apps.jobs.verdict import JobRun, JobRunChecker
from sage_apps.judge import history
from sage_apps.judge.judge import evaluate_history
from sage_apps.services.capacity import describe_congestion
from sage_apps.services.stream import Stream
from sage_apps.spec.job import Job
from sage_apps.spec.sources import ApplicationSources
from sage_apps.workloads.starvation import reclassify_starved_workload
from sage_harness.blame import reclassify_if_cpu_starved
from sage_harness.waiting import wait_for_value
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault
from sage_results.recording.verdict import InconclusiveError, InfraError
from tests.support.histories import begun

PASSED, INCONCLUSIVE, FAILED = range(3)
RATE, FAULT_TIME, ROW_SECONDS = 5, 2.05, 20
PROMISES = ("answer at least 90 %", "stall at most 5 s", "p90 at most 20 s", "lose nothing", "token gap at most 2 s")


@dataclass(frozen=True)
class Row:
    """A service under one fault. From the fault on, it refuses a share of its requests, or holds them, for a time."""

    seed: int
    promise: str = PROMISES[0]
    answer_seconds: float = 0.1
    is_streamed: bool = False
    refused_share: float = 1.0
    outage_seconds: float = 0.0
    freeze_seconds: float = 0.0
    cuts: bool = False
    wrong_at: float | None = None

    def record(self):
        is_long, work = self.answer_seconds > 2, {"work": "shop"}
        seconds = 20 * self.answer_seconds if is_long else ROW_SECONDS  # as long as such a row may get
        baseline = {"latencies": {"": [self.answer_seconds] * 20}}
        if self.is_streamed:
            stream = {"first_token": 0.05, "longest_gap": 0.05, "event_count": 4, "endings": ["[DONE]"]}
            baseline |= {"waits": {"": [0.05] * 20}, "streams": {"": [stream] * 20}}
        events = [
            Event(0, "begun", "", {**work, "is_service": True}),
            Event(0, history.BASELINE_EVENT, "", baseline),
            history.make_promises_event(0, [self.promise]),
            history.make_replay_event(0, ["frozen", "head"]),
            history.fault_to_event(Fault("", "frozen", ("head",), FAULT_TIME, healed=FAULT_TIME + 1)),
            Event(15, history.REPLICAS_RESTORED_EVENT, "", {}),
            *[Event(ROW_SECONDS - 0.01, history.RECOVERY_SHOWN_EVENT, "", {})] * is_long,
            Event(999, history.FINAL_CHECK_EVENT, "", {"result": asdict(history.FinalCheck(5, 5))}),
            Event(999, "over", "", work),
        ]
        rng = random.Random(self.seed)
        for number in range(round(seconds * RATE)):
            details = {**work, "request": str(number), "expects": "42"}
            events += [Event(number / RATE, "asked", "", details), self._end(number / RATE, details, rng.random())]
        return events

    def _end(self, at, details, chance):
        is_open = at < FAULT_TIME < at + self.answer_seconds
        if FAULT_TIME <= at < FAULT_TIME + self.outage_seconds and chance < self.refused_share:
            return Event(at + 0.01, "failed", "", {**details, "error": "HTTP 503"})
        wait = max(FAULT_TIME + self.freeze_seconds - at, 0) if at >= FAULT_TIME else 0
        pause = self.freeze_seconds if is_open else 0
        if self.is_streamed:
            gap = {"longest_gap": 0.05 + pause, "gap_start": FAULT_TIME - at if pause else wait + 0.05}
            details = {
                **details,
                "stream": {"first_token": wait + 0.05, "event_count": 4, "endings": ["[DONE]"], **gap},
            }
        if is_open and self.cuts:
            return Event(FAULT_TIME + 0.01, "failed", "", {**details, "error": "IncompleteRead"})
        answer = "0" if at == self.wrong_at else "42"
        return Event(at + wait + pause + self.answer_seconds, "answered", "", {**details, "answer": answer})


def evaluate(events):
    return evaluate_history(history.build_history(sorted(events, key=lambda event: event.at)))


def get_verdict(evaluation):
    if evaluation.violations:
        return INCONCLUSIVE if describe_congestion(evaluation, RATE) else FAILED
    return INCONCLUSIVE if evaluation.inconclusive_reason else PASSED


def draw_row(seed):
    rng = random.Random(seed)
    promise, answer_seconds = rng.choice(PROMISES), rng.choice([0.1, 0.1, 1, 3])
    is_streamed = "token" in promise or rng.random() < 0.5
    outage, freeze = (rng.choice([0, rng.uniform(0, 8)]) for _ in range(2))
    return Row(seed, promise, answer_seconds, is_streamed, rng.choice([1, rng.random()]), outage, freeze)


@pytest.mark.parametrize("worse", ["refused_share", "outage_seconds", "freeze_seconds"])
def test_a_worse_service_never_gets_a_better_verdict(worse):
    verdicts = set()
    for row in map(draw_row, range(40)):
        rows = [replace(row, **{worse: getattr(row, worse) + more}) for more in (0, 0.3, 4)]
        own = [get_verdict(evaluate(each.record())) for each in rows]
        assert own == sorted(own), row
        verdicts |= {*own}
    assert verdicts >= {PASSED, FAILED}


@pytest.mark.parametrize("promise", PROMISES[:3])
def test_an_outage_gets_the_same_verdict_with_short_and_long_answers(promise):
    verdicts = set()
    for seed in range(12):
        rng = random.Random(seed)
        seconds = rng.choice([rng.uniform(0, 1.5), rng.uniform(2.5, 4), rng.uniform(6, 9)])
        short = Row(seed, promise, is_streamed=seed % 2 == 0, outage_seconds=seconds)
        long = replace(short, answer_seconds=rng.uniform(3, 6), cuts=promise == PROMISES[0])
        verdicts.add(verdict := get_verdict(evaluate(short.record())))
        assert get_verdict(evaluate(long.record())) == verdict, long
    assert verdicts == {PASSED, FAILED}


def write_openai(parts, end):
    deltas = {"text": {"content": "a"}, "thought": {"reasoning_content": "a"}, "tool": {"tool_calls": [{"index": 0}]}}
    chunks = [(0.01, {"delta": {"role": "assistant"}}), *((at, {"delta": deltas[kind]}) for at, kind in parts)]
    chunks += [(end, {"delta": {}, "finish_reason": "stop"})] if end else []
    return "text/event-stream", [(at, f"data: {json.dumps({'choices': [choice]})}\n\n") for at, choice in chunks]


def write_anthropic(parts, end):
    deltas = {"text": {"text": "a"}, "thought": {"thinking": "a"}, "tool": {"partial_json": "{"}}
    events, previous = [(0.01, {"type": "message_start", "message": {"content": []}})], 0.01
    for at, kind in parts:  # the framing comes at some time within each gap
        events += [((previous + at) / 2, {"type": name}) for name in ("content_block_stop", "content_block_start")]
        events, previous = [*events, (at, {"type": "content_block_delta", "delta": deltas[kind]})], at
    events += [(end, {"type": "message_stop"})] if end else []
    return "text/event-stream", [(at, f"event: {one['type']}\ndata: {json.dumps(one)}\n\n") for at, one in events]


def write_ollama(parts, end):
    messages = {"text": {"content": "a"}, "thought": {"thinking": "a"}, "tool": {"tool_calls": [{"function": {}}]}}
    lines = [(0.01, {}, False), *((at, messages[kind], False) for at, kind in parts), *[(end, {}, True)] * bool(end)]
    return "application/x-ndjson", [
        (at, json.dumps({"model": "m", "message": {"content": "", **message}, "done": done}) + "\n")
        for at, message, done in lines
    ]


def write_responses(parts, end):
    names = {"text": "output_text", "thought": "reasoning_summary_text", "tool": "function_call_arguments"}
    events = [(0.01, {"type": "response.created"})]
    events += [(at, {"type": f"response.{names[kind]}.delta", "delta": "a"}) for at, kind in parts]
    events += [(end, {"type": "response.completed"})] if end else []
    return "text/event-stream", [(at, f"data: {json.dumps(one)}\n\n") for at, one in events]


@pytest.mark.parametrize("write", [write_openai, write_anthropic, write_ollama, write_responses])
def test_a_stream_gets_the_same_figures_in_every_format(write):
    for seed in range(50):
        rng = random.Random(seed)
        *times, end = sorted(rng.uniform(0.1, 20) for _ in range(rng.randint(2, 8)))
        is_cut = rng.random() < 0.3
        content_type, chunks = write(
            [(at, rng.choice(["text", "thought", "tool"])) for at in times], 0 if is_cut else end
        )
        stream = Stream(content_type, "/", is_chunked=True)
        for at, text in chunks:
            stream.feed(text.encode(), at)
        stream.close(end)
        gap, gap_start = max((later - at, at) for at, later in zip(times, [*times[1:], end], strict=True))
        record = stream.make_record()
        assert (record.first_token, record.longest_gap, record.gap_start) == (times[0], gap, gap_start), seed
        assert bool(stream.describe_missing_ending()) == is_cut, seed


def record_broken_work(spoil):
    written = begun(20)
    written.events += [history.fault_to_event(Fault("", "frozen", ("head",), 101, healed=101.5))]
    if spoil == "runs twice":
        name = written.ask(99, 101, again=False)
        for node in ("worker-1", "worker-2"):
            written.execute(name, node, 101.07, cpus=0)
        written.answer(name, 101.2, 1)
    else:
        written.live("counter", "first", "worker-1", 100, 102)
        written.live("counter", "second", "worker-2", 101, 102)
        written.answer(written.ask(99, 101, key="counter"), 101.2, {"incarnation": "first", "count": 1})
    return written.whole()


def record_broken_service(spoil):
    row = Row(0, "stall at most 5 s", is_streamed=True, outage_seconds=8 * (spoil == "outage"))
    events = replace(row, wrong_at=5 if spoil == "wrong" else None).record()
    if spoil == "stays broken":
        events += [Event(999, history.FINAL_CHECK_EVENT, "", {"result": asdict(history.FinalCheck(5, 0, "HTTP 500"))})]
    if spoil == "replicas":
        events += [Event(60, history.REPLICAS_MISSING_EVENT, "", {})]
    if spoil == "cut short":
        next(event for event in events if event.name == "answered").details["stream"]["endings"] = []
    if spoil == "loses a write":
        events = [
            *Row(0, "lose no write").record(),
            Event(99, "read back", "", {"request": "9", "unique": "1", "copies": 0}),
        ]
    return events


SOURCES = {
    "baseline": {history.BASELINE_EVENT},
    "faults": {"fault"},
    "answers": {"answered", "failed"},
    "requests": {"asked", "answered", "failed"},
    "replicas": {history.REPLICAS_MISSING_EVENT, history.REPLICAS_RESTORED_EVENT},
    "final check": {history.FINAL_CHECK_EVENT},
    "read back": {history.READ_BACK_EVENT},
    "executions": {"execution began", "execution ended"},
    "heartbeats": {"alive"},
}


@pytest.mark.parametrize(
    "spoil", ["runs twice", "lives twice", "outage", "wrong", "stays broken", "replicas", "cut short", "loses a write"]
)
def test_no_missing_source_turns_a_failed_history_into_a_plain_pass(spoil):
    events = record_broken_work(spoil) if "twice" in spoil else record_broken_service(spoil)
    assert (get_verdict(evaluate(events)), evaluate(events).unchecked) == (FAILED, [])
    for source, names in SOURCES.items():
        evaluation = evaluate([event for event in events if event.name not in names])
        assert get_verdict(evaluation) != PASSED or "not checked" in evaluation.format_summary(), source


def test_a_row_whose_fault_was_not_recorded_is_inconclusive():
    evaluation = evaluate(event for event in Row(0).record() if event.name != "fault")
    assert evaluation.inconclusive_reason == "the lab has no record of 'frozen'"


def run_job(failed, evidence="whole", *, has_files):
    tally = {"finished": {"convert": 9 - failed}, "failed": {"convert": failed}, "recorded": {"convert": 9}}
    tally = {"empty": {"recorded": {}}, "partial": {"recorded": {"load": 1}}}.get(evidence, tally)
    counts = OutcomeCounts.from_run("", [] if evidence == "unread" else [Event(0, "tally", "", tally)])
    rows = [] if evidence == "no files" else list(map(str, range(9 - failed)))
    files = {"out": ResultContent(rows, "lines", True)} if has_files else {}
    run = JobRun(ProgramResult(0, "" if evidence == "silent" else "done", "", 9), None, None, counts, files, 0)
    return replace(run, fault_times=[1] * bool(failed), unrecorded_tasks=counts.select_unrecorded(["convert"]))


@pytest.mark.parametrize("check", ["nothing", "text", "files"])
@pytest.mark.parametrize("runs", ["baseline", "faulted", "both"])
@pytest.mark.parametrize("evidence", ["empty", "partial", "unread", "no files", "silent"])
def test_no_missing_source_turns_a_failed_job_into_a_plain_pass(evidence, runs, check):
    job = Job("job", ApplicationSources(Path(), (), {}), result_file_patterns=("out",) * (check == "files"))
    job = replace(job, expected_text="done" * (check == "text"))
    baseline = run_job(0, "whole" if runs == "faulted" else evidence, has_files=check == "files")
    faulted = run_job(3, "whole" if runs == "baseline" else evidence, has_files=check == "files")
    checker = JobRunChecker(job, [], baseline, lambda: baseline)
    has_passed = all(result.state == "held" for result in checker.evaluate_run(faulted))
    assert not has_passed or "record" in checker.summarize_run(faulted)


@pytest.mark.parametrize("seed", range(10))
def test_a_wrong_answer_is_never_infra(seed):
    rng = random.Random(seed)
    evaluation = evaluate(replace(draw_row(seed), wrong_at=18).record())
    monitor = SimpleNamespace(subtract_lost_time=lambda _, seconds: seconds * rng.choice([0, rng.random()]))
    with pytest.raises(AssertionError) as failure:
        evaluation.raise_unless_passed()
    error = reclassify_if_cpu_starved(reclassify_starved_workload(failure.value, evaluation, monitor), 99, 99)
    assert not isinstance(error, InfraError | InconclusiveError)


@pytest.mark.parametrize("state", ["stopped", "timed out", "no answer"])
def test_a_wrong_state_is_never_infra(state):
    with pytest.raises(AssertionError) as failure:
        wait_for_value("the state", lambda: state, "running", timedelta(0))
    assert reclassify_if_cpu_starved(failure.value, 99, 99) is failure.value
