"""A lab ignores what its user has set up for their own machines, Ray and Python. Other hosts keep those settings."""

import os
import subprocess
import sys

import pytest

from sage_lab import sweep
from tests.support.robot_runs import ROOT, run_module

pytestmark = pytest.mark.lab

LAB = "t-own-setup"
SSH_CONFIG = """Host head worker-*
    HostName 192.0.2.1
    Port 2222
Host forge
    Port 2200
Host *
    ProxyCommand false
"""
SUITE = """*** Settings ***
Resource          SageLibrary/cluster.resource
Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Tear Down The Lab

*** Test Cases ***
Cluster Works
    The Whole Cluster Should Be Running
    A Task Should Run On Nodes    @{NODES}
    Command Should Exit With    0    submit -- echo it ran    it ran
"""


@pytest.fixture
def own_setup(tmp_path):
    files = {
        ".ssh/config": SSH_CONFIG,
        ".ssh/known_hosts": "@revoked * ssh-ed25519 AAAA\n",
        ".netrc": "default login me password mine\n",
        ".ray/auth_token": "mine",
        ".sage/config.yaml": "head: {host: production}\n",
        "site/sitecustomize.py": "import sys; sys.setrecursionlimit(2000)\n",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o600)
    closed = "http://127.0.0.1:9"
    yield {
        **{"HOME": str(tmp_path), "SAGE_LAB": LAB, "SSH_AUTH_SOCK": str(tmp_path / "gone")},
        **dict.fromkeys(("http_proxy", "grpc_proxy", "ALL_PROXY", "RAY_ADDRESS", "RAY_API_SERVER_ADDRESS"), closed),
        **{"no_proxy": "", "NO_PROXY": "", "RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": "mine", "RAY_USE_TLS": "1"},
        **{"RAY_JOB_HEADERS": "mine", "PYTHONPATH": str(tmp_path / "site"), "PYTHONSAFEPATH": "1"},
        **{"PYTHONOPTIMIZE": "1", "PYTHONPYCACHEPREFIX": str(tmp_path / "bytecode"), "PYTHONHASHSEED": "1"},
    }
    sweep(LAB)


def test_a_suite_with_a_token_passes(own_setup, tmp_path):
    (tmp_path / "own.robot").write_text(SUITE)
    token = ("--variable", "RAY_ENVIRONMENT:RAY_AUTH_MODE=token")
    done = run_module("robot", *token, "own.robot", cwd=tmp_path, **own_setup)
    assert done.returncode == 0, done.stdout + done.stderr


def test_ssh_keeps_its_settings_for_other_hosts_and_no_edit_is_lost(own_setup, tmp_path):
    assert run_module("sage_lab.cli", "up", "--workers", "1", cwd=ROOT, **own_setup).returncode == 0
    in_lab = [sys.executable, "-m", "sage_lab.cli", "exec", "--"]
    script = 'for host in head forge; do ssh -G -F ~/.ssh/config $host | grep "^port "; done; ! echo >>~/.ssh/config'
    for prefix in (in_lab, in_lab * 2):
        done = subprocess.run(
            [*prefix, "sh", "-c", script], env=os.environ | own_setup, capture_output=True, text=True, check=True
        )
        assert done.stdout == "port 22\nport 2200\n"
    assert (tmp_path / ".ssh/config").read_text() == SSH_CONFIG
