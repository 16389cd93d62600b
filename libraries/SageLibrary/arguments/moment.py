"""The moment at which a fault is injected."""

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
    """A delay (``4.7 s``), a node's phase (``worker-2 is starting``) or a log text (``log says 'Draining'``)."""

    text: str = "0 s"
    seconds: float = 0.0
    progress: str = ""
    """The operation's message at that moment."""
    log: str = ""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a delay, a node's phase or a log text. Raises ValueError for anything else."""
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
        """The moment after this many seconds."""
        return cls(f"{seconds:.3g} s", seconds)

    def __str__(self) -> str:
        return self.text


AT_ONCE = Moment()
