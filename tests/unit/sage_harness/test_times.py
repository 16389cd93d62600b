"""A cell means what was typed, in English and in Chinese, or is refused with the cause."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from sage_apps.jobs.promise import JobPromise
from sage_apps.judge.promise import Promise
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.target import Target
from sage_harness.vocabulary.times import parse_timedelta
from sage_harness.vocabulary.workload import Workload
from SageLibrary.translation import readers

TIMES = {"1 min 30 s": 90, "1m30s": 90, "01:30": 90, "1.5 Minutes": 90, "0": 0, 2.5: 2.5, "\uff13\uff10\u3000s": 30}


@pytest.mark.parametrize("read", [parse_timedelta, readers.parse_duration])
def test_times_are_read(read: Callable) -> None:
    assert {text: read(text).total_seconds() for text in TIMES} == TIMES


@pytest.mark.parametrize("read", [parse_timedelta, readers.parse_duration])
@pytest.mark.parametrize(
    "text", ["1 30 s", "1 000 ms", "-45 s", -1, "-0:30", "1,5 s", "1_0", "inf", "1e99", "1:75", ""]
)
def test_other_times_are_refused(read: Callable, text: str) -> None:
    with pytest.raises(ValueError, match=r"1 min 30 s|1 分 30 秒"):
        read(text)


@pytest.mark.parametrize(
    ("read", "text", "cause"),
    [
        (parse_timedelta, "1 30 s", "each number needs a unit"),
        (parse_timedelta, "1 min 30", "each number needs a unit"),
        (parse_timedelta, "-45 s", "cannot be negative"),
        (parse_timedelta, "1,5 s", "with a point"),
        (readers.parse_duration, "1 30 秒", "每个数都要有单位"),
        (readers.parse_duration, "\uff0d45 秒", "不能是负数"),
        (Promise.parse, "p99 at most -1 s", "cannot be negative"),
        (Promise.parse, "p99 at most 1-2 s", "each number needs a unit"),
        (JobPromise.parse, "finish within -1 s", "cannot be negative"),
        (readers.parse_promise, "最多停顿-10秒", "不是对工作的要求"),
        (Moment.parse, "-5 s", "unknown moment"),
    ],
)
def test_the_cause_is_named(read: Callable, text: str, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        read(text)


def test_punctuation_of_a_chinese_input_method_is_read() -> None:
    assert Faults.parse("frozen\uff0breboot") == "frozen + reboot"
    assert Target.parse("head \uff0b worker-1") == "head + worker-1"
    assert Workload.parse("tasks\uff0cactors") == "tasks, actors"
    assert (
        Moment.parse("log says \u201cDrain\u201d").log_text
        == readers.parse_moment("日志出现\u2018Drain\u2019").log_text
        == "Drain"
    )
    assert readers.parse_promise("至少回答 \uff19\uff19\uff05").percent == 99
    assert readers.parse_duration("\uff11分\uff13\uff10秒").total_seconds() == 90
