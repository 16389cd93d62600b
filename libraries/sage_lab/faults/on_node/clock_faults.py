"""Faults of a node's clock.

They apply only to nodes that have their own clock, such as VMs. Containers share the host's clock.
"""

from __future__ import annotations

import ctypes
import os
import time
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect

_CLOCK_OFFSET_TOLERANCE_SECONDS = 1.0
_NORMAL_TICK_MICROSECONDS = 10_000
_ADJ_TICK = 0x4000
_DRIFT_MEASUREMENT_SECONDS = 2.0
_MIN_FRACTION_OF_REQUESTED_DRIFT = 0.5


class ClockJump(Effect):
    """Shifts the wall clock by ``seconds``."""

    def prepare(self) -> dict[str, Any]:
        """Record the offset between the wall clock and the raw monotonic clock.

        Healing uses this offset to restore the correct time. The offset is valid until the node reboots.
        """
        return {"right": time.time() - _read_raw_monotonic_clock(), "boot": _read_boot_id()}

    def apply(self) -> None:
        _set_wall_clock_offset(self.plan["right"] + self.plan["seconds"])

    def heal(self) -> None:
        if self.plan["boot"] == _read_boot_id():  # a reboot corrects the clock and resets the counter
            _set_wall_clock_offset(self.plan["right"])

    def why_not_effective(self) -> str:
        offset_seconds = self._measure_clock_error_seconds()
        return (
            ""
            if abs(offset_seconds - self.plan["seconds"]) <= _CLOCK_OFFSET_TOLERANCE_SECONDS
            else f"the clock is {offset_seconds:+.1f} s from where it was"
        )

    def why_not_recovered(self) -> str:
        offset_seconds = self._measure_clock_error_seconds() if self.plan["boot"] == _read_boot_id() else 0.0
        return (
            ""
            if abs(offset_seconds) <= _CLOCK_OFFSET_TOLERANCE_SECONDS
            else f"the clock is {offset_seconds:+.1f} s from where it should be"
        )

    def _measure_clock_error_seconds(self) -> float:
        return float(time.time() - _read_raw_monotonic_clock() - self.plan["right"])


class DriftingClock(Effect):
    """Makes the clock run ``percent`` percent too fast. A negative value makes it run too slowly."""

    def prepare(self) -> dict[str, Any]:
        """Record the wall clock's current speed (its tick length) and its offset from the raw monotonic clock."""
        return {
            "right": time.time() - _read_raw_monotonic_clock(),
            "tick": _get_or_set_tick_length(None),
            "boot": _read_boot_id(),
        }

    def apply(self) -> None:
        _get_or_set_tick_length(round(_NORMAL_TICK_MICROSECONDS * (1 + self.plan["percent"] / 100)))

    def heal(self) -> None:
        if self.plan["boot"] == _read_boot_id():  # a reboot corrects the clock
            _get_or_set_tick_length(self.plan["tick"])
            _set_wall_clock_offset(self.plan["right"])

    def why_not_effective(self) -> str:
        drift = _measure_drift()
        requested_drift = float(self.plan["percent"]) / 100
        return (
            ""
            if drift / requested_drift >= _MIN_FRACTION_OF_REQUESTED_DRIFT
            else f"the clock runs {drift * 100:+.2f} % too fast"
        )

    def why_not_recovered(self) -> str:
        if self.plan["boot"] != _read_boot_id():
            return ""
        offset_seconds = time.time() - _read_raw_monotonic_clock() - self.plan["right"]
        tick_microseconds = _get_or_set_tick_length(None)
        if tick_microseconds != self.plan["tick"]:
            return f"the clock's tick is {tick_microseconds} microseconds, it was {self.plan['tick']}"
        return (
            ""
            if abs(offset_seconds) <= _CLOCK_OFFSET_TOLERANCE_SECONDS
            else f"the clock is {offset_seconds:+.1f} s from where it should be"
        )


class _Timex(ctypes.Structure):
    """The leading fields of the kernel's ``struct timex``. This module uses it only for the ``tick`` field."""

    _fields_ = (
        ("modes", ctypes.c_uint),
        *((name, ctypes.c_long) for name in ("offset", "freq", "maxerror", "esterror")),
        ("status", ctypes.c_int),
        *((name, ctypes.c_long) for name in ("constant", "precision", "tolerance", "seconds", "microseconds", "tick")),
        ("rest", ctypes.c_long * 32),
    )


def _get_or_set_tick_length(tick_microseconds: int | None) -> int:
    """Return the length of the kernel's clock tick in microseconds, optionally setting it first.

    Pass None to leave the length unchanged. There are 100 ticks per second, so a length above 10,000 makes the clock
    run fast.
    """
    timex = _Timex(modes=0 if tick_microseconds is None else _ADJ_TICK, tick=tick_microseconds or 0)
    if ctypes.CDLL(None, use_errno=True).adjtimex(ctypes.byref(timex)) < 0:
        raise CannotApplyFaultError(f"the clock's speed cannot be set: {os.strerror(ctypes.get_errno())}")
    return int(timex.tick)


def _measure_drift() -> float:
    """Measure the wall clock's drift against the raw monotonic clock. For example, 0.05 means 5% too fast."""
    wall_clock_start, raw_clock_start = time.time(), _read_raw_monotonic_clock()
    time.sleep(_DRIFT_MEASUREMENT_SECONDS)  # the measurement interval
    return (time.time() - wall_clock_start) / (_read_raw_monotonic_clock() - raw_clock_start) - 1


def _read_boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="utf-8")


def _read_raw_monotonic_clock() -> float:
    """Return the raw monotonic time in seconds. Clock adjustments never affect this time."""
    return time.clock_gettime(time.CLOCK_MONOTONIC_RAW)


def _set_wall_clock_offset(offset_seconds: float) -> None:
    time.clock_settime(time.CLOCK_REALTIME, _read_raw_monotonic_clock() + offset_seconds)
