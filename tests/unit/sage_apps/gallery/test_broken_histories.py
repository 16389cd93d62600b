"""A gallery of recorded services, for the promises about time and availability."""

from dataclasses import asdict

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sage_apps.judge import history
from sage_apps.judge.judge import evaluate_history
from sage_apps.services.capacity import describe_congestion
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault

FAULT_TIME, HEALED_TIME, END_TIME = 2.0, 4.0, 200.0
FAILS, HANGS, WRONG = "HTTP 500", "TimeoutError", "wrong"


def record(behave, *promises, normal=0.1, restored=5.0, copies=None, final_check=None, write_before=END_TIME):
    """Judge 20 s of traffic. ``behave`` maps a request's time to its latency, or to the way in which it fails."""
    events = [
        Event(0, "begun", "", {"work": "shop", "is_service": True}),
        Event(0, history.BASELINE_EVENT, "", {"latencies": {"": [normal]}}),
        history.make_promises_event(0, promises),
        history.fault_to_event(Fault("", "frozen", ("head",), FAULT_TIME, healed=HEALED_TIME)),
        Event(restored or 50, history.REPLICAS_RESTORED_EVENT if restored else history.REPLICAS_MISSING_EVENT, "", {}),
        Event(END_TIME, "over", "", {"work": "shop"}),
    ]
    if final_check:
        events.append(Event(END_TIME, history.FINAL_CHECK_EVENT, "", {"result": asdict(final_check)}))
    for number in range(40):
        at, outcome = number / 2, behave(number / 2)
        details = {"work": "shop", "request": str(number), "expects": "42"}
        events.append(Event(at, "asked", "", details))
        if outcome in {FAILS, HANGS}:
            by_ray = outcome == FAILS
            events.append(
                Event(at + (0.1 if by_ray else 45), "failed", "", {**details, "error": outcome, "by_ray": by_ray})
            )
        else:
            latency, answer = (normal, "0") if outcome == WRONG else (outcome, "42")
            events.append(Event(at + latency, "answered", "", {**details, "answer": answer}))
        if copies and at < write_before:
            events.append(
                Event(END_TIME, history.READ_BACK_EVENT, "", {**details, "unique": "1", "copies": copies(at)})
            )
    return evaluate_history(history.build_history(sorted(events, key=lambda event: event.at)))


def during(start, end, outcome, normal=0.1):
    return lambda at: (outcome(at) if callable(outcome) else outcome) if start <= at < end else normal


def get_state(evaluation, promise):
    return next(result.state for result in evaluation.results if result.promise == promise)


@pytest.mark.parametrize(
    ("promise", "behave", "state"),
    [
        pytest.param("stall at most 5 s", during(2, 9, FAILS), "broken", id="an outage"),
        pytest.param("stall at most 5 s", during(2, 9, lambda at: 9.1 - at), "broken", id="a freeze"),
        pytest.param("stall at most 5 s", during(2, 20, lambda at: at / 2), "broken", id="a growing queue"),
        pytest.param("stall at most 5 s", lambda at: 8 if at % 2 == 0 else 0.1, "held", id="some slow requests"),
        pytest.param("p90 at most 2 s", lambda at: 8 if at % 2 == 0 else 0.1, "broken", id="a slow quarter"),
        pytest.param("p90 at most 2 s", during(2, 5, FAILS), "broken", id="quick errors"),
        pytest.param("p90 at most 2 s", during(2, 3, 8), "held", id="two slow requests"),
        pytest.param("answer at least 90 %", during(2, 5, FAILS), "broken", id="errors"),
        pytest.param("answer at least 90 %", during(2, 5, HANGS), "broken", id="timeouts"),
        pytest.param("answer at least 90 %", during(2, 4, FAILS), "held", id="a tenth fails"),
        pytest.param("lose nothing", during(2, 2.5, FAILS), "broken", id="one error"),
        pytest.param("lose nothing", during(2, 2.5, HANGS), "broken", id="one timeout"),
        pytest.param("lose nothing", during(2, 4, 30), "held", id="late answers"),
        pytest.param("fail as documented", during(2, 2.5, HANGS), "broken", id="no error of Ray's"),
        pytest.param("fail as documented", during(2, 20, HANGS), "broken", id="hangs for good"),
        pytest.param("fail as documented", during(2, 4, FAILS), "held", id="errors of Ray's"),
        pytest.param("be right", during(2, 2.5, WRONG), "broken", id="a fallback value"),
        pytest.param("be right", during(10, 20, WRONG), "broken", id="lost state"),
        pytest.param("be right", during(2, 4, FAILS), "held", id="honest errors"),
    ],
)
def test_a_promise_is_judged_from_the_history(promise, behave, state):
    assert get_state(record(behave, promise), promise) == state


@pytest.mark.parametrize(("restored", "state"), [(None, "broken"), (30, "broken"), (13, "held")])
def test_replicas_return_in_time(restored, state):
    promise = "replicas return within 10 s"
    assert get_state(record(lambda _: 0.1, promise, restored=restored), promise) == state


def test_a_service_that_is_always_slow_does_not_stall():
    record(lambda _: 8, "stall at most 1 s", normal=8).raise_unless_passed()


def test_a_stall_that_never_ends_is_no_pass():
    assert get_state(record(during(2, 20, FAILS), "stall at most 300 s"), "answer again") == "broken"


def test_writes_that_met_no_fault_show_nothing():
    evaluation = record(lambda _: 0.1, "lose no write", copies=lambda _: 1, write_before=1)
    assert "no write ran while 'frozen' lasted" in evaluation.inconclusive_reason


def test_the_latency_stands_beside_that_without_faults():
    latency = record(lambda at: 8 if at % 2 == 0 else 0.1).format_latency()
    assert (
        latency
        == "\nlatency: p50 100 ms, p99 8.0 s, slowest 8.0 s; without faults p50 100 ms, p99 100 ms, slowest 100 ms"
    )


@pytest.mark.parametrize(("seconds_afterwards", "is_congestion"), [(0.1, True), (9, False)])
def test_a_service_that_stays_slow_without_traffic_is_not_congested(seconds_afterwards, is_congestion):
    final_check = history.FinalCheck(12, 12, fastest_seconds=seconds_afterwards)
    evaluation = record(during(2, 20, lambda at: at / 2), "stall at most 5 s", final_check=final_check)
    assert bool(describe_congestion(evaluation, 2)) == is_congestion


PROMISES = ["stall at most 2 s", "p90 at most 2 s", "answer at least 90 %", "lose nothing", "be right"]
PROMISES += ["lose no write", "duplicate no write"]


def rank(evaluation):
    return 0 if evaluation.violations else 1 if evaluation.inconclusive_reason else 2


@settings(derandomize=True, max_examples=150, deadline=None)
@given(
    outage=st.tuples(st.integers(2, 19), st.integers(0, 6), st.sampled_from([FAILS, HANGS, 1.5, 4.0])),
    promises=st.lists(st.sampled_from(PROMISES), max_size=2, unique=True),
    harm=st.sampled_from([FAILS, HANGS, WRONG, "delay", "lose the record", "duplicate the record"]),
    offset=st.integers(-4, 8),
    delay=st.floats(0.1, 10),
)
def test_harming_an_answer_never_improves_the_verdict(outage, promises, harm, offset, delay):
    behave = during(outage[0], outage[0] + outage[1], outage[2])
    victim = min(max(outage[0] + offset / 2, 0), 19.5)

    def harmed(at):
        outcome = behave(at)
        if at != victim or isinstance(outcome, str) or "record" in harm:
            return outcome
        return outcome + delay if harm == "delay" else harm

    def copies(at):
        return {"lose the record": 0, "duplicate the record": 2}.get(harm, 1) if at == victim else 1

    assert rank(record(harmed, *promises, copies=copies)) <= rank(record(behave, *promises, copies=lambda _: 1))
