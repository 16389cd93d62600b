"""The moment at which a fault is injected: after a time, or when an operation or a log says something."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Self

from SageLibrary.arguments.node_name import NodeName
from SageLibrary.arguments.times import read_time

LOG = "log says"
_CURLY_QUOTES = re.compile("(?<= )[\u201c\u2018](.+)[\u201d\u2019]$")


@dataclass(frozen=True)
class Moment:
    """After a time (``4.7 s``), when an operation is at a node (``worker-2 is starting``), or when Ray writes something
    into a log on any node (``log says 'HandleDrainNode'``).
    """

    text: str = "0 s"
    seconds: float = 0.0
    progress: str = ""
    """The operation's message at that moment."""
    log: str = ""

    @classmethod
    def parse(cls, text: str) -> Self:
        """The moment that these words are; ValueError for any other."""
        if found := re.fullmatch(rf"{LOG} +(['\"]?)(.+)\1", _CURLY_QUOTES.sub(r"'\1'", text.strip()), re.IGNORECASE):
            return cls(f"{LOG} '{found[2]}'", log=found[2])
        if found := re.fullmatch(r"(\S+) +is +(\w+)", text.strip(), re.IGNORECASE):
            node, doing = NodeName.parse(found[1]), found[2].lower()
            return cls(f"{node} is {doing}", progress=f"{node}: {doing}")
        try:
            return cls.after(read_time(text).total_seconds())
        except ValueError:
            known = f"5 s, worker-1 is starting, {LOG} 'HandleDrainNode'"
            raise ValueError(f"unknown moment '{text}'. Moments are: {known}") from None

    @classmethod
    def after(cls, seconds: float) -> Self:
        """When so much time has passed."""
        return cls(f"{seconds:.3g} s", seconds)

    def __str__(self) -> str:
        return self.text


AT_ONCE = Moment()
