"""Robot's outputs hide the configuration's secrets, and show what the suite itself spells out."""

import pytest

from tests.support.robot_runs import run_module

pytestmark = pytest.mark.slow

NODE = """
from pathlib import Path
from types import SimpleNamespace
from robot.api import logger
from SageLibrary.listeners.secrets import SecretMaskListener

CONFIG = Path("config.yaml")
ROBOT_LIBRARY_LISTENER = SecretMaskListener(SimpleNamespace(has_lab=True, lab=SimpleNamespace(config_path=CONFIG)))

def configure(value):
    CONFIG.write_text(f"head: {{env: {{DATABASE: {value}, MODE: spelled-out}}, setup_commands: [{value[::-1]}]}}")

def fail_like_a_node():
    logger.warn(CONFIG.read_text())
    raise AssertionError(f"the log says: {CONFIG.read_text()}")

def restore():
    CONFIG.unlink()
"""
SUITE = """
*** Settings ***
Library    node.py
*** Test Cases ***
Quoting Failure
    Log    spelled-out
    Configure    %{MARKED}
    Fail Like A Node
    [Teardown]    Restore
"""


def test_a_failure_that_quotes_the_configuration_shows_no_secret(tmp_path, monkeypatch):
    (tmp_path / "node.py").write_text(NODE)
    (tmp_path / "suite.robot").write_text(SUITE)
    monkeypatch.setenv("MARKED", secret := "kept-from-everyone")
    done = run_module("robot", "--xunit", "junit.xml", "suite.robot", cwd=tmp_path)
    for text in (done.stdout + done.stderr, *((tmp_path / name).read_text() for name in ("output.xml", "junit.xml"))):
        assert "DATABASE: [secret], MODE: spelled-out" in text
        assert secret not in text
        assert secret[::-1] not in text
