"""A job's driver lets its actors report their calls before it ends them."""

import os
import sys
from types import ModuleType, SimpleNamespace

import pytest

from sage_apps.on_node import sage_runtime_env


def make_module(**names):
    module = ModuleType("module")
    vars(module).update(names)
    return module


@pytest.fixture
def driver(monkeypatch):
    steps, clock = [], SimpleNamespace(now=100.0)
    worker = make_module(kill=steps.append, disconnect=lambda: steps.append("disconnect"))
    ray = make_module(kill=worker.kill)
    system = make_module(
        environ=os.environ, getpid=lambda: 1, _exit=steps.append, execv=steps.append, execve=steps.append
    )
    job = make_module(leave=system._exit, kill=ray.kill, report=steps.append)
    monkeypatch.setitem(sys.modules, "the_system", system)
    monkeypatch.setitem(sys.modules, "the_job", job)
    monkeypatch.setitem(sys.modules, "ray", ray)
    monkeypatch.setitem(sys.modules, "ray._private.worker", worker)
    monkeypatch.setattr(sage_runtime_env, "time", SimpleNamespace(monotonic=lambda: clock.now, sleep=steps.append))
    monkeypatch.setattr(sage_runtime_env, "os", system)
    sage_runtime_env._let_actors_report.cache_clear()
    return SimpleNamespace(steps=steps, clock=clock, worker=worker, ray=ray, os=system, job=job)


@pytest.mark.parametrize(("seconds", "wait"), [("0.3", [0.3]), ("0", [])], ids=["job", "service"])
def test_one_wait_precedes_each_burst_of_kills_and_the_disconnection(driver, monkeypatch, seconds, wait):
    monkeypatch.setenv("_SAGE_TASK_REPORT_SECONDS", seconds)
    for _ in range(2):  # a job may call ray.init again
        sage_runtime_env.without_packages({})
    driver.ray.kill("first")
    driver.ray.kill("second")
    driver.clock.now += 1
    driver.worker.disconnect()
    assert driver.steps == [*wait, "first", "second", *wait, "disconnect"]


@pytest.mark.parametrize("ending", ["_exit", "execv", "execve"])
@pytest.mark.parametrize(("pid", "wait"), [(1, [0.3]), (2, [])], ids=["driver", "its fork"])
def test_an_abrupt_end_waits_only_in_the_driver(driver, monkeypatch, ending, pid, wait):
    monkeypatch.setenv("_SAGE_TASK_REPORT_SECONDS", "0.3")
    sage_runtime_env.without_packages({})
    driver.os.getpid = lambda: pid
    getattr(driver.os, ending)("end")
    assert driver.steps == [*wait, "end"]


@pytest.mark.parametrize(("name", "wait"), [("leave", [0.3]), ("kill", [0.3]), ("report", [])])
def test_an_end_that_was_imported_by_name_waits_too(driver, monkeypatch, name, wait):
    monkeypatch.setenv("_SAGE_TASK_REPORT_SECONDS", "0.3")
    sage_runtime_env.without_packages({})
    getattr(driver.job, name)("end")
    assert driver.steps == [*wait, "end"]
