"""On slow nodes a workload waits longer for its answers before it gives them up."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import cast

import pytest

from sage_apps.workloads.on_node import driver


@pytest.mark.parametrize(("slowdown", "end"), [(1.0, "unanswered"), (50.0, "answered")])
def test_slow_nodes_have_longer_for_an_answer(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, slowdown: float, end: str
) -> None:
    """It takes 0.4 s; a tenth of that is patience enough for quick nodes."""

    async def answer(request: driver.Request) -> int:
        request.ask()
        await asyncio.sleep(0.4)
        return 1

    (tmp_path / "enough").touch()
    monkeypatch.setattr(driver, "SCRIPT_DIRECTORY", tmp_path)
    for name in ("SLOW_SECONDS", "MIN_STABLE_LATENCY_SECONDS", "STOP_GRACE_PERIOD_SECONDS"):
        monkeypatch.setattr(driver, name, 0.01)
    written: list[str] = []
    monkeypatch.setattr(driver, "print_event", lambda event, **_: written.append(event))
    program = cast("ModuleType", SimpleNamespace(EVERY_SECONDS=0.01, answer=answer))
    asyncio.run(driver.RunningWorkload("run", "tasks", program, slowdown).send_requests())
    assert set(written) & {"answered", "unanswered"} == {end}


def test_a_fault_just_before_the_end_is_waited_out(monkeypatch, tmp_path):
    """Its first request fails at once, so nothing is late yet when the work is told to end."""
    monkeypatch.setattr(driver, "SCRIPT_DIRECTORY", tmp_path)
    monkeypatch.setattr(driver, "SLOW_SECONDS", 0.05)
    monkeypatch.setattr(driver, "MIN_STABLE_LATENCY_SECONDS", 0.5)
    monkeypatch.setattr(driver, "is_ray_error", lambda _: True)
    written = []
    monkeypatch.setattr(driver, "print_event", lambda event, **_: written.append(event))

    async def answer(request):
        request.ask(key="actor")
        if 60 <= request.number < 70:
            (tmp_path / "enough").touch()
            raise ConnectionError
        return 1

    asyncio.run(
        driver.RunningWorkload("run", "actors", SimpleNamespace(EVERY_SECONDS=0.01, answer=answer), 1.0).send_requests()
    )
    assert written.count("failed") == 10
    assert written[-2:] == ["answered", "over"]
