"""A context without a lab, as pytest fixtures."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from sage_cluster import ConfigManager
from sage_cluster.operations.operations import OperationRunner
from sage_cluster.supervisor_process import SupervisorProcess
from sage_harness.cleanups import CleanupStack
from sage_harness.context import Context

CONFIGURATION = "head: {{host: 127.0.0.1, ssh_port: {port}}}\nssh: {{user: nobody, connect_timeout: 60, retries: 0}}\n"


@pytest.fixture
def silent_port() -> Iterator[int]:
    """A port on loopback that takes connections and never says a word."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


@pytest.fixture
def context(tmp_path: Path, silent_port: int) -> Context:
    """A context whose cluster is a file only: an operation on it is never done."""
    path = tmp_path / "config.yaml"
    path.write_text(CONFIGURATION.format(port=silent_port))
    parts = {
        "cluster": SimpleNamespace(config=ConfigManager(path)),
        "operations": OperationRunner(path),
        "supervision": SupervisorProcess(path),
        "is_supervised": True,
        "unread_failures": [],
        "background_failures": [],
        "cleanups": CleanupStack(),
    }
    lab = SimpleNamespace(config_path=path)
    return cast(
        "Context",
        SimpleNamespace(lab=lab, last_result=None, get_results_directory=lambda: tmp_path / "results", **parts),
    )
