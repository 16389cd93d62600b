"""The argument type that specifies when to inject a fault."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Self

from sage_harness.vocabulary.node_name import NodeName
from sage_harness.vocabulary.times import parse_timedelta

LOG_TRIGGER_PREFIX = "log says"
_CURLY_QUOTED_TEXT_PATTERN = re.compile("(?<= )[\u201c\u2018](.+)[\u201d\u2019]$")


@dataclass(frozen=True)
class Moment:
    """The trigger for injecting a fault.

    The fault is injected after a delay (``4.7 s``), when a node reaches a phase (``worker-2 is starting``), or when a
    text appears in a log (``log says 'Draining'``).
    """

    text: str = "0 s"
    delay_seconds: float = 0.0
    progress_message: str = ""
    """The progress message that triggers the fault when an operation prints it, such as ``worker-2: starting``."""
    log_text: str = ""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a fault trigger such as ``5 s``, ``worker-2 is starting`` or ``log says 'Draining'``.

        Raises ValueError if the text has none of these forms.
        """
        if match := re.fullmatch(
            rf"{LOG_TRIGGER_PREFIX} +(['\"]?)(.+)\1",
            _CURLY_QUOTED_TEXT_PATTERN.sub(r"'\1'", text.strip()),
            re.IGNORECASE,
        ):
            return cls(f"{LOG_TRIGGER_PREFIX} '{match[2]}'", log_text=match[2])
        if match := re.fullmatch(r"(\S+) +is +(\w+)", text.strip(), re.IGNORECASE):
            node, phase = NodeName.parse(match[1]), match[2].lower()
            return cls(f"{node} is {phase}", progress_message=f"{node}: {phase}")
        try:
            return cls.from_delay(parse_timedelta(text).total_seconds())
        except ValueError:
            examples = f"5 s, worker-1 is starting, {LOG_TRIGGER_PREFIX} 'HandleDrainNode'"
            raise ValueError(f"unknown moment '{text}'. Moments are: {examples}") from None

    @classmethod
    def from_delay(cls, seconds: float) -> Self:
        """Create a trigger that injects the fault after a delay of ``seconds``."""
        seconds_text = f"{seconds:.3f}".rstrip("0").removesuffix(".")
        return cls(f"{seconds_text} s", seconds)

    def __str__(self) -> str:
        return self.text


NO_DELAY = Moment()
