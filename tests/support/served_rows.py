"""A Robot library that judges and records a service's rows as the product does, from traffic that is made up."""

import time
from datetime import timedelta
from pathlib import Path
from unittest.mock import MagicMock, patch

from sage_apps.judge import history
from sage_apps.judge.judge import evaluate_history
from sage_apps.services import survival
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.serve_status import ServeStatus
from sage_apps.session import ApplicationSession
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault

REQUEST = "GET /?data=abc"
LATENCY_BY_BEHAVIOUR = {
    "sound": lambda _: 0.01,
    "stalls": lambda at: 12 - at if 2 <= at < 12 else 0.01,
    "refuses": lambda at: None if 2 <= at < 4 else 0.01,
    "queues": lambda at: 0.01 + at,
}


def judge_traffic(behaviour, promises, start=0.0):
    """Judge 20 s of traffic, with a fault from 2 s to 4 s."""
    events = [
        Event(start, "begun", "", {"work": REQUEST, "is_service": True}),
        Event(start, history.BASELINE_EVENT, "", {"latencies": {"me": [0.01]}}),
        history.make_promises_event(start, promises),
        history.fault_to_event(Fault("", "frozen", ("head",), start + 2, healed=start + 4)),
        Event(start + 40, "over", "", {"work": REQUEST}),
    ]
    for number in range(40):
        at, latency = start + number / 2, LATENCY_BY_BEHAVIOUR[behaviour](number / 2)
        details = {"work": REQUEST, "key": "me", "request": str(number), "expects": "42"}
        end = {"answer": "42"} if latency else {"error": "HTTP 500"}
        events.append(Event(at, "asked", "", details))
        events.append(Event(at + (latency or 0.01), "answered" if latency else "failed", "", details | end))
    return evaluate_history(history.build_history(sorted(events, key=lambda event: event.at)))


def serve_without_a_lab(library, replicas: int = 1, has_advice: bool = True):
    """Give the library a service. A row's ``check=`` names its behaviour. This patches the whole process."""
    timeline = library.context.timeline

    def make_scenario(_service, row, promises, *_):
        evaluation = judge_traffic(row.check_after_recovery, promises, time.monotonic())
        timeline._workload_statistics[:] = evaluation.workload_stats  # the made-up periods overlap
        runner = MagicMock(raise_unless_passed=type(evaluation).raise_unless_passed)
        return MagicMock(
            targets=["worker-1"],
            was_redeployed=False,
            kills_children=False,
            replaced_deployments={"Prices"},
            query_starved_replicas=list,
            run=lambda _: evaluation,
            runner=runner,
        )

    status = ServeStatus({"shop": {"deployments": {"Prices": {"replicas": {"RUNNING": replicas}}}}})
    deployment = MagicMock(status=status)
    patch.stopall()
    patch.multiple(
        survival,
        ServiceDeployment=lambda *_: deployment,
        ServiceScenario=make_scenario,
        count_max_replicas_per_node=lambda *_: {"Prices": 1},
        ensure_cluster_ready=MagicMock(),
        skip_if_any_fault_unsupported=MagicMock(),
    ).start()
    patch.object(survival.Target, "resolved", lambda target, _: target).start()
    patch.multiple(survival.ServedApplication, _check_baseline=MagicMock(), _baseline_history=None).start()
    if not has_advice:
        patch.object(ServeStatus, "suggest_settings", return_value=[]).start()
    context = MagicMock(rows=library.context.rows)
    service = survival.ServedApplication(
        ApplicationSession(context), None, RequestMix({}, Path()), timedelta(minutes=1)
    )
    library.keywords["service_should_survive"].__self__._services.append(service)
