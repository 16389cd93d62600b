"""What a suite asks of work that runs while things break, in its own words."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Self

from sage_results.recording.work import WorkFigures
from SageLibrary.arguments.times import read_time
from SageLibrary.arguments.vocabulary import nearest, plain
from SageLibrary.waiting import stretched
from SageLibrary.work.checks import Broken
from SageLibrary.work.history import End, History, Request

STALL = "stall at most"
ANSWER = "answer at least"
Judge = Callable[[History], Iterable[Broken]]


def nothing_more(_: History) -> Iterable[Broken]:
    """Nothing more than is looked for always: right answers, and nothing twice that must not be."""
    return ()


def lost(history: History) -> Iterable[Broken]:
    """What Ray may execute again gets its answer."""
    for one in history.requests:
        if one.again and one.end is not End.ANSWERED:
            yield Broken(f"{one.id} was lost: {one.error or 'no answer'} {one.message}".strip(), (one,))


def undocumented(history: History) -> Iterable[Broken]:
    """What fails does so by an error of Ray's, and nothing is left without an end."""
    for one in history.requests:
        if one.end is End.UNANSWERED:
            yield Broken(f"{one.id} had no answer after {one.ended - one.asked:.0f} s, and no error", (one,))
        elif one.end is End.FAILED and not one.by_ray:
            yield Broken(f"{one.id} failed by {one.error}, which is no error of Ray's: {one.message}", (one,))


WORDS: dict[str, Judge] = {"be right": nothing_more, "lose nothing": lost, "fail as documented": undocumented}


@dataclass(frozen=True)
class Promise:
    """``be right``, ``lose nothing``, ``fail as documented``, ``stall at most`` a time, ``answer at least`` a share."""

    phrase: str
    stall: timedelta | None = None
    percent: float = 0.0

    @classmethod
    def parse(cls, text: str) -> Self:
        """The promise that these words are; ValueError for any other."""
        words = plain(text)
        if words in WORDS:
            return cls(words)
        if found := re.fullmatch(rf"{STALL} (.+)", words):
            return cls.to_stall(read_time(found[1]))
        if found := re.fullmatch(rf"{ANSWER} (100|\d\d?(?:\.\d+)?) ?%", words):
            return cls(f"{ANSWER} {float(found[1]):g} %", percent=float(found[1]))
        known = [*WORDS, f"{STALL} 10 s", f"{ANSWER} 99.9 %"]
        raise ValueError(f"unknown promise '{text}'{nearest(text, known)} Promises are: {', '.join(known)}")

    @classmethod
    def to_stall(cls, most: timedelta) -> Self:
        """To stall no longer than this."""
        return cls(f"{STALL} {most.total_seconds():g} s", most)

    def __str__(self) -> str:
        return self.phrase

    def broken(self, history: History, figures: Sequence[WorkFigures]) -> list[Broken]:
        """How it was broken, if it was."""
        if self.percent:
            return [
                Broken(
                    f"{one.name} answered {one.answered} of {one.asked} requests, should be {self.percent:g} % at least"
                )
                for one in figures
                if one.answered < one.asked * self.percent / 100
            ]
        if self.stall is None:
            return list(WORDS[self.phrase](history))
        most = stretched(self.stall).total_seconds()
        return [
            Broken(
                f"{one.name} stalled for {one.stall:.1f} s, from {one.stalled - one.begin:.1f} s on, "
                f"should be {most:g} s at most",
                _longest(o for o in history.of(one.name) if o.asked == one.stalled),
            )
            for one in figures
            if one.stall > most
        ]


def _longest(requests: Iterable[Request]) -> tuple[Request, ...]:
    return (max(requests, key=lambda one: one.ended),)
