"""`Run Driver Script`, `Start Driver Script` and `Driver Script Output Should Be`, with this machine as the head."""

from __future__ import annotations

import subprocess
import sys
from datetime import timedelta
from types import SimpleNamespace

import pytest

from sage_harness.cleanups import CleanupStack
from sage_lab.model import Completed
from SageLibrary.keywords.jobs import DriverScriptKeywords

SCRIPT = "script.py"


def run(_, argv, stdin, **__):
    if argv[0] != sys.executable:  # leave this machine's /tmp alone
        return Completed(tuple(argv), 0, "", "")
    return subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)


@pytest.fixture
def job(tmp_path, monkeypatch):
    """Return a function that writes the script and returns the keywords."""
    monkeypatch.setattr("SageLibrary.keywords.jobs.find_data_path", lambda *_: tmp_path / SCRIPT)
    lab = SimpleNamespace(run=run, node=lambda _: SimpleNamespace(cluster_address="head"))
    cluster = SimpleNamespace(config={"head.python_path": sys.executable, "head.head_port": 6379})
    context = SimpleNamespace(lab=lab, cluster=cluster, cleanups=CleanupStack())

    def write(source):
        (tmp_path / SCRIPT).write_text(f"import os, sys, time; sys.stdout.reconfigure(line_buffering=True); {source}")
        return DriverScriptKeywords(context)

    yield write
    context.cleanups.close_scope()


def test_a_job_gets_the_address_and_the_slowdown(job, monkeypatch):
    monkeypatch.setattr("sage_harness.waiting._slowdown_factor", 3)
    assert job("print(sys.argv[1], os.environ['SAGE_SLOWDOWN'])").run_driver_script(SCRIPT) == "head:6379 3\n"


def test_a_slow_lab_waits_longer_for_the_answer(job, monkeypatch):
    monkeypatch.setattr("sage_harness.waiting._slowdown_factor", 1000)
    keywords = job("print('running'); time.sleep(1); print('answer', sys.argv[2])")
    keywords.start_driver_script(SCRIPT, "42")
    keywords.driver_script_output_should_be("42", timedelta(seconds=0.03))
    with pytest.raises(AssertionError, match="'answer 42', should be 'answer 43'"):
        keywords.driver_script_output_should_be("43")


@pytest.mark.parametrize("start", [DriverScriptKeywords.run_driver_script, DriverScriptKeywords.start_driver_script])
def test_an_error_and_a_timeout_are_reported(job, monkeypatch, start):
    with pytest.raises(AssertionError, match="status 1: broken"):
        start(job("sys.exit('broken')"), SCRIPT)
    monkeypatch.setattr("sage_harness.waiting._slowdown_factor", 0.001)
    with pytest.raises(AssertionError, match=r"no progress with Ray at head:6379 within 0\.\d+ s"):
        start(job("time.sleep(60)"), SCRIPT)


def test_a_job_outlives_its_test_and_is_removed_with_the_suite(job, tmp_path):
    link = tmp_path / "directory"
    keywords = job("os.symlink(os.getcwd(), sys.argv[2]); print('running'); print('answer 1'); time.sleep(60)")
    cleanups = keywords.context.cleanups
    cleanups.open_scope()
    cleanups.open_scope()
    keywords.start_driver_script(SCRIPT, str(link))
    cleanups.close_scope()
    keywords.driver_script_output_should_be("1")
    assert link.exists()
    cleanups.close_scope()
    assert not link.exists()
    with pytest.raises(AssertionError, match="call 'Start Driver Script' first"):
        keywords.driver_script_output_should_be("1")
