"""Killed at any moment, a lab of full machines is swept without a trace. No quick tests: each boots kernels."""

import os
import time
from pathlib import Path

import pytest

from sage_lab import Topology, sweep
from sage_lab.providers.uml.provider import UmlProvider
from tests.support.killed_labs import assert_no_trace, kill_when, start

pytestmark = pytest.mark.lab

MOMENTS = [round(0.5 * number, 1) for number in range(1, 21)]
"""Seconds after its begin at which the controller is killed; a lab with one worker takes about ten."""


@pytest.mark.parametrize("moment", MOMENTS)
def test_up_killed_is_swept_without_a_trace(moment: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path / "home"))
    name = f"t-uml-kill-{os.getpid()}"
    if missing := UmlProvider(name, tmp_path, Topology.of(workers=1)).describe_missing_files():
        pytest.skip(f"{missing}: sudo make uml-box")
    at = time.monotonic() + moment
    try:
        kill_when(start("up", "--provider", "uml", "--workers", "1", "--name", name), lambda: time.monotonic() > at)
    finally:
        sweep(name)
    assert_no_trace(name)
