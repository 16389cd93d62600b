"""The program that serves an operation on a node, over a real sshd that allows one session."""

import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from sage_cluster.config.schema import Config
from sage_cluster.errors import CommandTimeoutError, ConnectionLostError, NodeError
from sage_cluster.nodes.calls import PROCESS_NAME, NodeCall, call_node
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.log_files.logs import read_log
from sage_cluster.on_node.watching.probe import probe
from sage_cluster.ssh.pool import SshPool
from tests.support.programs import make_program
from tests.support.sessions import SESSION, make_session
from tests.support.sshd import reachable_sshd
from tests.support.waiting import wait_for

pytestmark = pytest.mark.smoke
READS_ALL_INPUT = 'ForceCommand cat >/dev/null; eval "$SSH_ORIGINAL_COMMAND"'


@pytest.fixture(scope="module", autouse=True)
def stopped_afterwards():
    """There is no cluster here, so none is stopped."""


class Node:
    """This machine, with a Python that writes down its pid at each start."""

    def __init__(self, directory, target, pool):
        self.pool, self._starts = pool, directory / "starts"
        script = f'#!/bin/sh\n[ "$1" = -V ] || echo $$ >>{self._starts}\nexec {sys.executable} "$@"\n'
        python = make_program(directory / "python", script)
        head = get_head_node(Config.model_validate({"head": {"host": "head"}}))
        settings = {"pythons": [str(python)], "temp_dir": f"{directory}/ray", "sage_home": str(directory)}
        self.node = replace(head, target=target, spec={**head.spec, **settings})
        make_session(directory / "ray", SESSION, "it ran\n")

    def pids(self):
        return [int(line) for line in self._starts.read_text().split()]

    def running(self):
        return [pid for pid in self.pids() if Path(f"/proc/{pid}").exists()]

    def read(self):
        spec = {**self.node.spec, "log": "raylet.out", "lines": 1}
        return call_node(self.pool, self.node, read_log, spec, 30)["text"]


@contextmanager
def open_node(directory, *settings):
    with reachable_sshd(directory, "MaxSessions 1", *settings) as (target, ssh), SshPool(lambda: ssh) as pool:
        yield Node(directory, target, pool)


@pytest.fixture
def node(tmp_path):
    with open_node(tmp_path) as node:
        yield node


def test_an_operation_has_one_program_which_ends_with_it(node):
    with node.pool.programs.hold():
        assert [node.read() for _ in range(3)] == ["it ran\n"] * 3
        assert call_node(node.pool, node.node, probe, {**node.node.spec, "versions": False}, 30)["raylet"] is None
        (pid,) = node.running()
        assert Path(f"/proc/{pid}/comm").read_text() == f"{PROCESS_NAME}\n"
        assert node.pool.run(node.node.target, ["echo", "beside"]).stdout == "beside\n"
    wait_for(node.running, [])
    assert len(node.pids()) == 1


def test_without_an_operation_nothing_stays(node):
    assert node.read() == "it ran\n"
    wait_for(node.running, [])


def test_the_program_ends_with_its_connection(node):
    with node.pool.programs.hold():
        node.read()
        node.pool.get_connection(node.node.target).abort()
        wait_for(node.running, [])
        assert node.read() == "it ran\n"


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_a_program_that_takes_no_more_requests_is_replaced(node, number):
    with node.pool.programs.hold():
        node.read()
        os.kill(node.pids()[0], number)
        try:
            assert node.read() == "it ran\n"
            assert len(node.pids()) == 2
        finally:
            if number == signal.SIGSTOP:
                os.kill(node.pids()[0], signal.SIGCONT)
    wait_for(node.running, [])


def test_a_request_that_waits_holds_up_no_other(node):
    spec = {**node.node.spec, "log": "raylet.out", "lines": 1}
    with node.pool.programs.hold():
        node.read()
        with closing(NodeCall(node.pool, node.node, read_log, spec, 30, stdin=None)), ThreadPoolExecutor() as threads:
            assert list(threads.map(lambda _: node.read(), range(8))) == ["it ran\n"] * 8
    assert len(node.pids()) == 1


def hang(node, begun, timeout):
    """Send a request that appends a line to ``begun``, and then blocks until that file is deleted."""
    script = f"echo >>{begun}; while [ -e {begun} ]; do sleep 0.05; done"
    call_node(node.pool, node.node, probe, {**node.node.spec, "versions": True, "setup_commands": [script]}, timeout)


def test_a_request_that_may_have_run_is_not_repeated(node, tmp_path):
    begun = tmp_path / "begun"
    with node.pool.programs.hold(), ThreadPoolExecutor() as threads:
        node.read()
        request = threads.submit(hang, node, begun, 30)
        wait_for(begun.exists)
        os.kill(node.pids()[0], signal.SIGKILL)
        with pytest.raises((NodeError, ConnectionLostError)):
            request.result()
    assert (begun.read_text(), len(node.pids())) == ("\n", 1)
    begun.unlink()


def test_a_late_request_is_ended_and_named_and_the_program_serves_on(node, tmp_path):
    with node.pool.programs.hold():
        node.read()
        with pytest.raises(CommandTimeoutError, match="the step 'probe' did not end within 2 s"):
            hang(node, tmp_path / "begun", 2)
        (pid,) = node.pids()
        assert not Path(f"/proc/{pid}/task/{pid}/children").read_text()
        assert node.read() == "it ran\n"
    assert len(node.pids()) == 1
    (tmp_path / "begun").unlink()


@pytest.mark.slow
def test_where_a_login_script_reads_all_input_a_terminal_carries_the_requests(tmp_path):
    with open_node(tmp_path, READS_ALL_INPUT) as node, node.pool.programs.hold():
        assert [node.read() for _ in range(3)] == ["it ran\n"] * 3
        assert len(node.pids()) == 2  # the first got no request
