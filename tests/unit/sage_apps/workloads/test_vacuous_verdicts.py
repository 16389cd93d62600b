"""A history passes only when something was observed: each test is a negative control."""

from __future__ import annotations

import asyncio
import math
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from sage_apps.judge import history
from sage_apps.judge.judge import evaluate_history
from sage_apps.workloads.on_node import driver
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault
from sage_results.recording.verdict import InconclusiveError, WrongResultError
from sage_test.running.cli import main
from tests.support.histories import Written, begun


def judged(written, *promises):
    return evaluate_history(Written([*written.events, history.make_promises_event(100, promises)]).as_history())


def fault(written, target="worker-1", at=101.0, healed=102.0):
    written.events.append(history.fault_to_event(Fault("", "frozen", (target,), at, healed=healed)))


def failing_before_asking(calls):
    written = begun()
    for number in range(calls):
        written.add(100 + number / 10, "failed", work="tasks", request=f"tasks {number}", error="ValueError", said="no")
    return written


@pytest.mark.parametrize(
    ("promise", "message"),
    [("lose nothing", "tasks 0 was lost: ValueError no"), ("answer at least 99.9 %", "answered 0 of 125 requests")],
)
def test_calls_that_fail_before_they_ask_count(promise, message):
    with pytest.raises(WrongResultError, match=message):
        judged(failing_before_asking(125), promise).raise_unless_passed()


@pytest.mark.parametrize("promises", [(), ("be right",), ("stall at most 1 min",), ("fail as documented",)])
def test_nothing_passes_without_requests(promises):
    with pytest.raises(InconclusiveError, match="none of the 0 requests of tasks was answered"):
        judged(begun(), *promises).raise_unless_passed()


@pytest.mark.parametrize(("promises", "status"), [(["lose nothing"], 1), ([], 4)])
def test_check_gives_such_a_history_the_status_of_its_verdict(tmp_path, promises, status):
    file = tmp_path / "work.jsonl"
    history.write_history(file, [*failing_before_asking(3).whole(), history.make_promises_event(100, promises)])
    assert CliRunner().invoke(main, ["check", str(file)]).exit_code == status


def test_the_driver_records_a_call_that_never_asks_and_an_answer_that_is_no_json(monkeypatch, tmp_path, capsys):
    async def answer(request):
        await asyncio.sleep(0.02)
        return Path("x")

    work = driver.RunningWorkload("run", "tasks", SimpleNamespace(answer=answer), 1.0)
    driver.print_event("begun", work="tasks")
    asyncio.run(driver.Request(work, 0).perform())
    (tmp_path / "work.jsonl").write_text(capsys.readouterr().out)
    (request,) = history.read_history(tmp_path / "work.jsonl").requests
    assert request.answer == "PosixPath('x')"
    assert request.ended_at - request.sent_at >= 0.02


@pytest.mark.parametrize("answer", [{"count": 3}, {"count": [], "incarnation": "a"}, {"count": 1, "incarnation": {}}])
def test_an_answer_with_a_count_is_not_taken_for_a_counters(answer):
    written = begun()
    for number in range(2):
        written.answer(written.ask(number, 100 + number, expects=answer), 100.1 + number, answer)
    judged(written, "be right").raise_unless_passed()


@pytest.mark.parametrize(
    ("promise", "reason"),
    [
        ("lose nothing", "applies to no request"),
        ("be right", "has nothing to compare"),
        ("replicas return within 5 s", "applies only to a Ray Serve application"),
    ],
)
def test_a_promise_about_nothing_is_inconclusive(promise, reason):
    written = begun()
    written.answer(written.ask(0, 100, again=False), 100.1, "anything")
    with pytest.raises(InconclusiveError, match=reason):
        judged(written, promise).raise_unless_passed()


def test_work_that_was_seen_on_the_target_needs_no_instrumentation():
    written = begun()
    for number in range(30):
        written.answer(written.ask(number, 100 + number / 10, expects=1), 100.05 + number / 10, 1)
    fault(written)
    with pytest.raises(InconclusiveError, match="nothing of the work ran on worker-1"):
        judged(written).raise_unless_passed()
    written.add(100.9, history.NODE_ACTIVITY_EVENT, "worker-1")
    judged(written).raise_unless_passed()


def test_the_warm_up_is_no_stall():
    written = begun()
    written.answer(written.ask(0, 100), 108, None)
    written.answer(written.ask(1, 108), 108.5, None)
    assert judged(written).workload_stats[0].stall == pytest.approx(0.5)


def test_a_wait_that_a_fault_prolongs_counts_from_the_fault():
    written = begun()
    written.answer(written.ask(0, 100), 108, None)
    fault(written, at=102)
    assert judged(written).workload_stats[0].stall == pytest.approx(6)


def test_messages_count_from_the_start_of_the_test():
    written = begun(20)
    written.answer(written.ask(100, 101.5), 106.5, None)
    written.add(80, history.TEST_BEGAN_EVENT)
    report = judged(written, "stall at most 3 s").format_violations()
    assert "from 21.5 s on" in report
    assert "21.50 s  tasks 100 asked" in report


def service(latencies):
    written = Written([Event(100.0, "begun", "", {"work": "tasks", "is_service": True})])
    for number, latency in enumerate(latencies):
        request = written.ask(number, 100 + number / 10)
        if math.isfinite(latency):
            written.answer(request, 100 + number / 10 + latency, None)
        else:
            written.add(100.01 + number / 10, "failed", request=request, error="HTTP 503")
    return written


def test_one_slow_request_is_latency_and_no_gap_of_a_service():
    written = service([0.01] * 50 + [4.0] + [0.01] * 49)
    judged(written, "stall at most 0.2 s", "p99 at most 20 ms").raise_unless_passed()
    with pytest.raises(AssertionError, match=r"p99.5 of 100 requests to tasks was 4.000 s, should be 1 s at most"):
        judged(written, "p99.5 at most 1 s").raise_unless_passed()


def test_failed_requests_do_not_improve_a_percentile():
    with pytest.raises(WrongResultError, match="was a request without an answer"):
        judged(service([0.01] * 9 + [math.inf]), "p95 at most 1 s").raise_unless_passed()


def test_replicas_have_to_return():
    written = service([0.01] * 40)
    fault(written, "head")
    written.add(110, history.REPLICAS_RESTORED_EVENT)
    judged(written, "replicas return within 9 s").raise_unless_passed()
    with pytest.raises(AssertionError, match=r"returned 8.0 s after the fault, should be within 7 s"):
        judged(written, "replicas return within 7 s").raise_unless_passed()
    written.add(111, history.REPLICAS_MISSING_EVENT)
    with pytest.raises(AssertionError, match="the replicas did not return in time"):
        judged(written).raise_unless_passed()
