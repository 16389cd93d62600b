"""A command that the relay runs behaves as the caller's own."""

import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from sage_lab.machine.relay import Relay
from tests.support.waiting import wait_for

OWNER = """
import os, sys
from sage_lab.machine.relay import Relay
relay = Relay()
relay.serve_in_child(lambda function: function())
os.execv(relay.command[0], [*relay.command, "sh", "-c", "echo $PPID"])
"""


@pytest.fixture(scope="module")
def prefix():
    relay = Relay()
    relay.serve_in_thread(lambda function: function())
    return relay.command


def has_ended(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def test_it_has_the_callers_files_directory_and_variables_but_another_parent(prefix, tmp_path):
    argv, environ = [*prefix, "sh", "-c", "cat; echo $WORD $PPID; pwd >&2; exit 7"], {"WORD": "é" * 50_000}
    done = subprocess.run(argv, input="in\n", env=environ, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout.split()) == (7, ["in", environ["WORD"], str(os.getpid())])
    assert Path(done.stderr.strip()) == tmp_path


def test_a_missing_program_is_reported(prefix):
    done = subprocess.run([*prefix, "/no/such"], capture_output=True, text=True, check=False)
    assert (done.returncode, "/no/such" in done.stderr) == (127, True)


def test_it_ends_with_its_caller(prefix):
    with subprocess.Popen([*prefix, "sh", "-c", "echo $$; exec sleep 600"], stdout=subprocess.PIPE) as caller:
        pid = int(caller.stdout.readline())
        caller.kill()
    wait_for(lambda: has_ended(pid), True, 30)


def test_a_server_in_a_child_outlasts_an_exec_and_ends_with_its_owner():
    server_pid = int(subprocess.check_output([sys.executable, "-c", OWNER]))
    wait_for(lambda: has_ended(server_pid), True, 30)
