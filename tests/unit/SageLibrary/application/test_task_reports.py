"""A job's driver lets its actors report their calls before it ends them."""

import sys
from types import SimpleNamespace

import pytest

from SageLibrary.application.on_node import sage_runtime_env


@pytest.mark.parametrize(("seconds", "wait"), [("0.3", [0.3]), ("0", [])], ids=["job", "service"])
def test_one_wait_precedes_each_burst_of_kills_and_the_disconnection(monkeypatch, seconds, wait):
    steps, clock = [], SimpleNamespace(now=100.0)
    worker = SimpleNamespace(kill=steps.append, disconnect=lambda: steps.append("disconnect"))
    ray = SimpleNamespace(kill=worker.kill)
    monkeypatch.setitem(sys.modules, "ray", ray)
    monkeypatch.setitem(sys.modules, "ray._private.worker", worker)
    monkeypatch.setattr(sage_runtime_env, "time", SimpleNamespace(monotonic=lambda: clock.now, sleep=steps.append))
    monkeypatch.setenv("_SAGE_TASK_REPORT_SECONDS", seconds)
    sage_runtime_env._let_actors_report.cache_clear()
    for _ in range(2):  # a job may call ray.init again
        sage_runtime_env.without_packages({})
    ray.kill("first")
    ray.kill("second")
    clock.now += 1
    worker.disconnect()
    assert steps == [*wait, "first", "second", *wait, "disconnect"]
