"""Moments at which a fault is injected."""

from __future__ import annotations

import pytest

from sage_harness.vocabulary.moment import Moment
from SageLibrary.translation.readers import parse_moment


@pytest.mark.parametrize(
    ("text", "moment"),
    [
        ("4.7 s", Moment("4.7 s", 4.7)),
        ("0 s", Moment()),
        ("123.4 s", Moment("123.4 s", 123.4)),
        ("20 min", Moment("1200 s", 1200)),
        ("Worker-2 is Starting", Moment("worker-2 is starting", progress_message="worker-2: starting")),
        ("log says 'HandleDrainNode'", Moment("log says 'HandleDrainNode'", log_text="HandleDrainNode")),
        ("log says  It's here", Moment("log says 'It's here'", log_text="It's here")),
    ],
)
def test_a_moment_is_read_and_written_alike(text: str, moment: Moment) -> None:
    assert Moment.parse(text) == moment
    assert Moment.parse(str(moment)) == moment


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("wroker-2 is starting", "unknown node 'wroker-2'; did you mean 'worker-2'"),
        ("soon", "unknown moment 'soon'. Moments are: 5 s, worker-1 is starting, log says 'HandleDrainNode'"),
    ],
)
def test_what_is_no_moment_is_told_with_what_is(text: str, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        Moment.parse(text)


def test_moments_are_read_in_chinese() -> None:
    assert parse_moment("5 秒") == Moment.parse("5 s")
    assert parse_moment("日志出现 'HandleDrainNode'") == Moment.parse("log says 'HandleDrainNode'")
    assert parse_moment("worker-1 is starting") == Moment.parse("worker-1 is starting")
    with pytest.raises(ValueError, match="“马上”不是时刻"):
        parse_moment("马上")
