"""A program on the head, begun and ended as the lab does it, here on this machine."""

from __future__ import annotations

import base64
import json
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from sage_apps.driver import PROCESS_CONTROL_SCRIPT
from tests.support.wheels import make_wheel

PROGRAM = """
import pathlib, sys, time
sys.path.insert(0, "packages")
import greeting
print('{"event": "begun"}', flush=True)
while not pathlib.Path("enough").exists():
    time.sleep(0.01)
print(greeting.WORD)
"""


def order(**told: Any) -> Any:
    done = subprocess.run(
        [sys.executable, PROCESS_CONTROL_SCRIPT],
        input=json.dumps(told),
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )
    return json.loads(done.stdout)


def test_a_program_has_its_packages_and_ends_when_it_is_enough(tmp_path: Path) -> None:
    wheel = make_wheel(tmp_path, {"greeting/__init__.py": b"WORD = 'Hello'"}, name="greeting")
    directory = str(tmp_path / "driver")
    begun = order(
        directory=directory,
        files={"program.py": PROGRAM},
        wheels=[base64.b64encode(wheel.read_bytes()).decode()],
        argv=[sys.executable, "program.py"],
        environ={},
        works=1,
    )
    assert begun == {"problem": ""}
    assert order(directory=directory, watch=0, seen=None)["is_running"]
    ended = order(directory=directory, seconds=30)
    assert ended.pop("seconds") > 0
    assert ended == {"status": 0, "output": '{"event": "begun"}\nHello\n', "errors": ""}
    assert not Path(directory).exists()


def test_a_program_is_timed_by_itself_and_its_results_come_back(tmp_path: Path) -> None:
    directory = str(tmp_path / "driver [1]")
    script = "mkdir work; echo a >work/1.csv; echo b >work/2.csv; exit 3"
    order(directory=directory, files={}, wheels=[], argv=["sh", "-c", script], environ={}, works=0)
    assert not order(directory=directory, watch=30, seen=None)["is_running"]
    has_ended = time.monotonic()
    began = (tmp_path / "driver [1]/status").read_text().split()[1]
    ended = order(directory=directory, seconds=30, results=["*.csv", "absent"])
    assert ended["status"] == 3
    assert float(began) + ended["seconds"] <= time.clock_gettime(time.CLOCK_BOOTTIME) - (time.monotonic() - has_ended)
    assert ended["results"] == {"*.csv": {"1.csv": "YQo=", "2.csv": "Ygo="}, "absent": {}}
