"""How the lab waits: until nothing is seen any more, or the deadline has passed."""

from __future__ import annotations

import errno
import time

import pytest

from sage_cli.waiting import Deadline, wait_while
from sage_lab.waiting import retry_while_busy


def test_what_is_over_already_is_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "sleep", lambda _: pytest.fail("it slept"))
    assert wait_while(lambda: "", Deadline(60)) == ""
    assert wait_while(lambda: "still there", Deadline(0)) == "still there"


def test_it_looks_until_nothing_is_seen(monkeypatch: pytest.MonkeyPatch) -> None:
    slept: list[float] = []
    monkeypatch.setattr(time, "sleep", slept.append)
    seen = iter(([1, 2], [1], []))
    assert wait_while(lambda: next(seen), Deadline(60), interval_seconds=0.5) == []
    assert slept == [0.5, 0.5]


def test_it_looks_a_last_time_at_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    now = [100.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    monkeypatch.setattr(time, "sleep", lambda seconds: now.__setitem__(0, now[0] + seconds))
    looked: list[float] = []

    def look() -> bool:
        looked.append(now[0])
        return True

    assert wait_while(look, Deadline(1.25), interval_seconds=0.5)
    assert looked == [100.0, 100.5, 101.0, 101.25]


def test_what_is_busy_is_done_once_it_is_free_and_told_at_the_deadline() -> None:
    tried: list[int] = []

    def work(free_after: int, error: int) -> None:
        tried.append(error)
        if len(tried) < free_after:
            raise OSError(error, "no")

    retry_while_busy(lambda: work(3, errno.EBUSY), Deadline(60))
    assert len(tried) == 3
    for error, seconds in ((errno.EBUSY, 0), (errno.EPERM, 60)):
        tried.clear()
        with pytest.raises(OSError, match="no"):
            retry_while_busy(lambda given=error: work(3, given), Deadline(seconds))
        assert len(tried) == 1
