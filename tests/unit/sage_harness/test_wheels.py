"""Wheels that this machine fetches for its nodes: once, and only where this Python has some."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest

from sage_harness.labs import wheels
from sage_results.recording.verdict import InfraError


def test_wheels_are_fetched_again_only_when_others_are_wanted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def pip(argv: list[str], **_: Any) -> subprocess.CompletedProcess[str]:
        asked.append(argv[-1])
        Path(argv[argv.index("--dest") + 1], f"{argv[-1]}.whl").touch()
        return subprocess.CompletedProcess(argv, 0, "", "")

    monkeypatch.setattr(wheels.subprocess, "run", pip)
    assert [wheel.name for wheel in wheels.download_wheels(tmp_path, "dill")] == ["dill.whl"]
    wheels.download_wheels(tmp_path, "dill")
    assert [wheel.name for wheel in wheels.download_wheels(tmp_path, "--no-deps", "isage")] == ["isage.whl"]
    assert asked == ["dill", "isage"]


def test_a_package_for_another_python_gives_no_wheel(tmp_path: Path) -> None:
    assert wheels.download_wheels(tmp_path / "new", 'isage; python_version < "3"') == []


def test_wheels_that_do_not_come_in_time_are_the_lab_s_trouble(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def never(*_: Any, **how: Any) -> None:
        raise subprocess.TimeoutExpired("pip", how["timeout"])

    monkeypatch.setattr(wheels.subprocess, "run", never)
    with pytest.raises(InfraError, match="were not fetched in"):
        wheels.download_wheels(tmp_path, "isage")
