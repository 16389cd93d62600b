"""The record of a streamed answer in a history."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

MIN_STREAMS_FOR_USUAL_ENDING = 2


@dataclass(frozen=True)
class StreamRecord:
    """The times of a stream, in seconds since its request. ``endings`` describes its final events.

    A gap lasts from one token to the next, or to the end of the stream.
    """

    first_token: float | None
    longest_gap: float = 0.0
    gap_start: float = 0.0
    event_count: int = 0
    endings: Sequence[str] = ()


def find_usual_endings(streams: Iterable[StreamRecord]) -> list[str]:
    """Return the final events that all streams have. A stream of one event cannot show what marks its end."""
    endings = [set(stream.endings) for stream in streams if stream.event_count > 1]
    return sorted(set.intersection(*endings)) if len(endings) >= MIN_STREAMS_FOR_USUAL_ENDING else []
