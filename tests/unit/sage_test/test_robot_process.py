"""Signals reach Robot once."""

import os

from sage_test.running import robot_process

SIGNALS_TWICE = """
import os, pathlib, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
status = pathlib.Path(f"/proc/{os.getppid()}/status")
signal.alarm(30)
while not int(status.read_text().split("SigCgt:")[1].split()[0], 16) & 1:  # until the parent handles SIGHUP
    os.sched_yield()
received = []
for seconds in (20, 0.3):
    os.kill(os.getppid(), signal.SIGHUP)
    received.append(bool(signal.sigtimedwait([signal.SIGHUP], seconds)))
pathlib.Path(__file__).with_name("received").write_text(str(received))
"""


def test_a_duplicate_signal_does_not_force_robot_to_exit(tmp_path, monkeypatch):
    monkeypatch.setattr(robot_process, "SIGNAL_DEBOUNCE_SECONDS", 60)
    (tmp_path / "robot.py").write_text(SIGNALS_TWICE)
    status = robot_process.run_robot([], {**os.environ, "PYTHONPATH": str(tmp_path)})
    assert (status, (tmp_path / "received").read_text()) == (robot_process.INTERRUPTED_EXIT_CODE, "[True, False]")
