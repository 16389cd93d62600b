"""Reads event files, which contain one JSON object per line.

Each object has the event's name in ``event`` and its time in ``monotonic``. Times are in seconds on the local machine's
monotonic clock.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sage_results.recording.migration import migrate_event

PROGRESS_FILE_NAME = "run.json"
"""The name of the file in which a running test process publishes its progress.

The file has the keys ``suite``, ``test``, ``step``, ``number``, ``total``, ``passed``, ``failed`` and ``ended``.
``states`` holds the state of each node. ``pid`` identifies the process, and ``began`` is its start time in seconds
since the epoch.
"""


@dataclass(frozen=True)
class Event:
    """An event that was read from one line of an event file.

    ``at`` is its time on the monotonic clock. ``node`` is set only if the event concerns exactly one node.
    """

    at: float
    name: str
    node: str
    details: dict[str, Any]


@dataclass(frozen=True)
class ParsedEventFile:
    """The parsed content of an event file.

    ``events`` are sorted oldest first. ``unreadable_line_count`` is the number of lines that could not be parsed.
    """

    events: tuple[Event, ...] = ()
    unreadable_line_count: int = 0


def read_events(path: Path, mask: Callable[[str], str] = str) -> ParsedEventFile:
    """Read an event file together with its rotated ``.old.jsonl`` file. A missing file has no events.

    Unreadable lines are skipped and counted. A line is unreadable if it has no time or event name, or if a killed
    process left it incomplete. ``mask`` hides the secrets in each text, except in the names of events and nodes.
    """
    existing_paths = (file for file in (path.with_suffix(".old.jsonl"), path) if file.exists())
    return parse_events("\n".join(file.read_text(encoding="utf-8", errors="replace") for file in existing_paths), mask)


def parse_events(text: str, mask: Callable[[str], str] = str) -> ParsedEventFile:
    """Parse the text of an event file."""
    events: list[Event] = []
    unreadable_line_count = 0

    def mask_texts(fields: dict[str, Any]) -> dict[str, Any]:
        return {
            key: mask(value) if isinstance(value, str) and key not in {"event", "node"} else value
            for key, value in fields.items()
        }

    decoder = json.JSONDecoder(object_hook=mask_texts)
    for line in text.splitlines():
        if not line.strip():
            continue
        try:
            event_fields = migrate_event(decoder.decode(line))
            timestamp, name = float(event_fields["monotonic"]), str(event_fields["event"])
        except (ValueError, KeyError, TypeError):
            unreadable_line_count += 1
            continue
        events.append(Event(timestamp, name, str(event_fields.get("node", "")), event_fields))
    return ParsedEventFile(tuple(sorted(events, key=lambda event: event.at)), unreadable_line_count)
