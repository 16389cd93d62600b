"""Seeded histories of answers that take 1 to 18 s: healthy ones pass, while outages and queues are found."""

import random

import pytest

from sage_apps.judge import history
from sage_apps.judge.judge import evaluate_history
from sage_apps.judge.promise import Promise
from sage_apps.services.capacity import (
    choose_baseline_seconds,
    describe_congestion,
    describe_overload,
    needs_more_traffic,
)
from sage_apps.services.summary import list_service_figures
from sage_apps.services.survival import MIN_BASELINE_REQUESTS, MIN_BASELINE_SECONDS
from sage_results.recording.events import Event
from SageLibrary.translation.readers import parse_promise

STALL, FAULT_TIME = "stall at most 5 s", 20
streamed_or_not = pytest.mark.parametrize("is_streamed", [False, True])


def healthy(_at, _length):
    """A behaviour returns a request's time in a queue, its pause from the fault on, and when it fails."""
    return 0, 0, None


def queues(at, _length):
    return at, 0, None


def refuses(at, length):
    return 0, 0, max(at, FAULT_TIME) if FAULT_TIME - length < at < FAULT_TIME + 8 else None


def freezes(at, length):
    return max(FAULT_TIME + 8 - at, 0) * (at >= FAULT_TIME), 8 * (at < FAULT_TIME < at + length), None


class Service:
    def __init__(self, seed, rate, is_streamed):
        self.rng, self.rate, self.is_streamed = random.Random(seed), rate, is_streamed

    def record(self, seconds, behave, *extra):
        events = [Event(0, "begun", "", {"work": "chat", "is_service": True}), *extra]
        for number in range(round(seconds * self.rate)):
            at, length, details = number / self.rate, self.rng.uniform(1, 18), {"work": "chat", "request": str(number)}
            wait, pause, failed_at = behave(at, length)
            events.append(Event(at, "asked", "", details))
            if self.is_streamed and failed_at != at:
                first = wait + self.rng.uniform(0.02, 0.08)
                gap = {"longest_gap": 0.25 + pause, "gap_start": FAULT_TIME - at if pause else first}
                details = {**details, "stream": {"first_token": first, "event_count": 4, **gap}}
            events.append(
                Event(failed_at or at + wait + length + pause, "failed" if failed_at else "answered", "", details)
            )
        events.sort(key=lambda event: event.at)
        return history.build_history([*events, Event(events[-1].at, "over", "", {"work": "chat"})])

    def measure_baseline(self, behave=healthy, *extra):
        sample = self.record(max(MIN_BASELINE_SECONDS, MIN_BASELINE_REQUESTS / self.rate), behave, *extra)
        seconds = choose_baseline_seconds(sample, self.rate)
        return sample if describe_overload(sample, self.rate) or not seconds else self.record(seconds, behave, *extra)

    def judge(self, behave, promise=STALL, baseline=None):
        event = history.make_baseline_event(0, baseline or self.measure_baseline())
        return evaluate_history(self.record(60, behave, event, history.make_promises_event(0, [promise])))

    def is_rejected(self):
        baseline = self.measure_baseline(healthy, history.make_promises_event(0, [STALL]))
        return bool(
            describe_overload(baseline, self.rate)
            or evaluate_history(baseline).violations
            or self.judge(healthy, baseline=baseline).violations
        )


@pytest.mark.slow
@pytest.mark.nightly
@streamed_or_not
@pytest.mark.parametrize("rate", [0.5, 1, 2, 10])
def test_at_most_two_percent_of_healthy_histories_are_rejected(rate, is_streamed):
    assert sum(Service(seed, rate, is_streamed).is_rejected() for seed in range(200)) <= 4


@streamed_or_not
@pytest.mark.parametrize(("behave", "rate"), [(refuses, 1), (refuses, 10), (queues, 1), (queues, 10), (freezes, 10)])
def test_an_outage_and_a_growing_queue_are_stalls(behave, rate, is_streamed):
    for seed in range(10):
        assert any(one.stall for one in Service(seed, rate, is_streamed).judge(behave).violations), seed


@streamed_or_not
@pytest.mark.parametrize("rate", [0.5, 1, 10])
def test_a_growing_queue_is_an_overload(rate, is_streamed):
    for seed in range(20):
        assert "grew" in describe_overload(Service(seed, rate, is_streamed).measure_baseline(queues), rate), seed


@streamed_or_not
def test_long_answers_are_no_congestion_that_excuses_a_stall(is_streamed):
    evaluation = Service(0, 10, is_streamed).judge(lambda at, _: (0, 0, at if 20 <= at < 28 else None))
    assert evaluation.violations
    assert not describe_congestion(evaluation, 10)


@pytest.mark.parametrize("promise", ["first token within 2 s", "token gap at most 1 s"])
@pytest.mark.parametrize(
    ("behave", "is_streamed", "state"),
    [(healthy, True, "held"), (freezes, True, "broken"), (healthy, False, "not shown")],
)
def test_promises_limit_the_waits_within_a_stream(promise, behave, is_streamed, state):
    results = Service(0, 1, is_streamed).judge(behave, promise).results
    assert [result.state for result in results if result.promise == promise] == [state]


def loses_a_replica(at, length):
    return 0, 0, FAULT_TIME if at < FAULT_TIME < at + length and at % 1 else None


@pytest.mark.parametrize(
    ("behave", "seconds", "promise", "goes_on"),
    [
        (loses_a_replica, 40, "answer at least 95 %", True),
        (loses_a_replica, 180, "answer at least 95 %", False),
        (loses_a_replica, 40, "answer at least 100 %", False),
        (loses_a_replica, 40, "p95 at most 20 s", False),
        (refuses, 40, "answer at least 95 %", False),
        (healthy, 40, "answer at least 95 %", False),
    ],
)
def test_a_row_goes_on_after_cut_answers_but_not_after_an_outage(behave, seconds, promise, goes_on):
    service = Service(0, 2, True)
    traffic, baseline = service.record(seconds, behave), service.measure_baseline()
    assert needs_more_traffic(traffic, baseline, [Promise.parse(promise)], 2) == goes_on


def test_a_row_shows_the_waits_within_its_streams():
    evaluation = Service(0, 1, True).judge(freezes)
    figures = {one.name: one for one in list_service_figures(evaluation.workload_stats[0], evaluation)}
    assert figures["slowest first token"].value == pytest.approx(8, abs=0.1)
    assert (figures["longest token gap"].value, figures["longest token gap"].without_faults) == (8.25, 0.25)


def test_the_promises_have_chinese_words_and_take_a_name():
    assert parse_promise("首词元不超过 2 秒") == Promise.parse("first token within 2 s")
    assert parse_promise("chat:词元间隔不超过 500 毫秒") == Promise.parse("chat: token gap at most 0.5 s")
