"""The supervisor as suites see it: repairs counted, its process found and killed. No node is needed for any of it."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time

import pytest

from sage_cluster.state.holder import get_process_start_time
from sage_harness.context import Context
from SageLibrary.keywords.supervisor import SupervisorKeywords


@pytest.fixture
def words(context: Context) -> SupervisorKeywords:
    return SupervisorKeywords(context)


def test_repairs_count_from_the_moment_on(words: SupervisorKeywords, context: Context) -> None:
    decided = {"event": "decided", "action": "start", "reason": "its raylet ended"}
    context.operations.journal.record(node="worker-1", **decided)
    time.sleep(0.01)
    words.start_counting_repairs()
    words.nothing_should_have_been_repaired()
    context.operations.journal.record(node="worker-2", **decided)
    words.repair_count_should_be_at_most(1)
    with pytest.raises(AssertionError, match="worker-2: start: its raylet ended"):
        words.nothing_should_have_been_repaired()


def test_a_supervisor_is_found_and_killed_and_no_other_process(words: SupervisorKeywords, context: Context) -> None:
    with pytest.raises(AssertionError, match="the supervisor was gone"):
        words.get_supervisor_pid()
    supervision = context.supervision
    process = supervision.begin()
    assert process is not None
    supervision.await_running(process)
    assert words.get_supervisor_pid() == process.pid
    words.kill_the_supervisor()
    assert process.wait(5) == -9


def test_a_process_that_is_no_supervisor_is_not_killed(words: SupervisorKeywords, context: Context) -> None:
    supervision = context.supervision
    process = supervision.begin()
    assert process is not None
    supervision.await_running(process)
    words.get_supervisor_pid()
    stranger = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    lock = context.lab.config_path.with_name(f".{context.lab.config_path.name}.supervisor")
    process.send_signal(signal.SIGSTOP)  # or it would write its own pid into the file again
    os.waitid(os.P_PID, process.pid, os.WSTOPPED)
    supervisor = lock.read_text()
    lock.write_text(
        json.dumps({**json.loads(supervisor), "pid": stranger.pid, "start": get_process_start_time(stranger.pid)})
    )
    with pytest.raises(AssertionError, match="is not this cluster's supervisor"):
        words.kill_the_supervisor()
    assert stranger.poll() is None
    stranger.communicate()
    lock.write_text(supervisor)
    process.send_signal(signal.SIGCONT)
    supervision.end()
    process.wait(5)
