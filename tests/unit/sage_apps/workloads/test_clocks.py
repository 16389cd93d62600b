"""What nodes wrote is put on this machine's clock, also after it slept, and after a node booted again."""

from __future__ import annotations

import json
import os
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from sage_apps.driver import ProgramResult
from sage_apps.workloads import running
from sage_apps.workloads.on_node import executions
from sage_lab import Lab
from sage_results.recording.events import Event

SLEPT = 36000.0
TODAY = 1_800_000_000.0


def gathered(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, uptime: float, now: str, **written: object) -> Event:
    """An event of the head, whose boot is ``now``, gathered when this machine has run for 1000 s since "here"."""
    (tmp_path / "boot_id").write_text("here\n", encoding="utf-8")
    monkeypatch.setattr(running, "BOOT_ID_PATH", tmp_path / "boot_id")
    monkeypatch.setattr(running, "time", SimpleNamespace(monotonic=lambda: 1000.0, time=lambda: TODAY))
    monkeypatch.setattr(running, "Driver", lambda *_: SimpleNamespace(stop_and_wait=lambda _: ProgramResult(0, "", "")))

    def run(_: str, argv: list[str]) -> SimpleNamespace:
        answer = f"{uptime} 1.0\n{now}\n" if argv[0] == "cat" else json.dumps({"event": "alive", **written})
        return SimpleNamespace(returncode=0, stdout=answer)

    lab = cast("Lab", SimpleNamespace(nodes=[SimpleNamespace(name="head")], run=run))
    event, _ = running.RunningWorkloads(lab, [], "python3", "198.18.1.10:6379", {}).stop()
    return event


@pytest.mark.parametrize(
    ("uptime", "boot", "at"), [(1000 + SLEPT, "here", 990.0), (50.0, "there", 40.0)], ids=["own kernel", "other kernel"]
)
def test_events_are_on_this_machines_clock_though_it_slept(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, uptime: float, boot: str, at: float
) -> None:
    """The event was 10 s ago by any clock."""
    event = gathered(monkeypatch, tmp_path, uptime, boot, monotonic=at, boot=boot, wall=TODAY - 10)
    assert event.at == pytest.approx(990.0)


def test_events_from_before_a_boot_are_not_in_the_future(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The node had run for 300 s then, and runs for 20 s now."""
    event = gathered(monkeypatch, tmp_path, 20.0, "second", monotonic=300.0, boot="first", wall=TODAY - 60)
    assert event.at == pytest.approx(940.0)


def test_a_diary_is_on_the_disk_before_the_work_goes_on(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    opened: list[int] = []

    def note(path: str, flags: int, mode: int) -> int:
        opened.append(flags)
        return os.open(path, flags, mode)

    monkeypatch.setattr(executions, "LOG_DIRECTORIES", (str(tmp_path),))
    monkeypatch.setattr(executions, "os", SimpleNamespace(open=note, write=os.write, close=os.close))
    executions.write("run", "alive", key="the coordinator")
    assert opened[0] & os.O_DSYNC
    assert json.loads((tmp_path / "sage-work-run").read_text(encoding="utf-8"))["key"] == "the coordinator"
