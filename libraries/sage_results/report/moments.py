"""Everything that was logged while a failed test ran, in order: the nodes' Ray logs, the journal and the faults."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, NamedTuple

from sage_results.report.failures import BEGIN, HEADING, LOG, STAMP, logs_since_test_start

CLOCK_TOLERANCE = timedelta(seconds=1.5)
"""Clock offsets below this are ignored, because a test's start is logged in whole seconds."""
STATISTICS = "Event stats:"
"""The ending of a Ray log line that introduces a long statistics dump."""
HIDDEN = {"time", "monotonic", "pid", "nodes", "acted", "fault"}
"""Fields of events that are of no use here."""


class Moment(NamedTuple):
    """A message: its time by the controller's clock (UTC), its source and its text.

    ``new``: there was none like it when the same test last passed.
    """

    time: datetime
    source: str
    text: str
    new: bool = False


def moments(directory: Path, began: datetime, names: Mapping[str, str]) -> list[Moment]:
    """The messages in a test's evidence since it ``began``, oldest first. ``names`` replace node addresses."""
    found = [*_events(directory / "journal.jsonl"), *_events(directory / "faults.jsonl")]
    for logs in directory.glob(f"*/{LOG}"):
        found += _logged(logs, began)
    kept = sorted((moment for moment in found if moment.time >= began), key=lambda moment: moment.time)
    pattern = re.compile("|".join(map(re.escape, sorted(names, key=len, reverse=True))) or "$^")
    return [one._replace(text=pattern.sub(lambda address: names[address[0]], one.text)) for one in kept]


def _events(path: Path) -> Iterator[Moment]:
    for line in path.read_text(encoding="utf-8").splitlines() if path.exists() else ():
        try:
            event = json.loads(line)
            time = datetime.fromisoformat(event["time"])
        except (ValueError, KeyError, TypeError):  # the first line was cut
            continue
        yield Moment(time, path.stem, _as_text(event))


def _as_text(event: Mapping[str, Any]) -> str:
    kept = {key: value for key, value in event.items() if key not in {*HIDDEN, "event"} and value not in ("", None)}
    return "  ".join([event.get("event", ""), *(f"{key}: {value}" for key, value in kept.items())])


def _logged(logs: Path, began: datetime) -> Iterator[Moment]:
    """A node's timestamped log messages. A line without a timestamp continues the previous message."""
    ahead = _clock_offset(logs, began)
    last: Moment | None = None
    for log, line in logs_since_test_start(logs):
        if dated := STAMP.match(line):
            if last:
                yield last
            last = None
            if line.endswith(STATISTICS):
                continue
            time = datetime.fromisoformat(f"{dated[1]}.{dated[2] or '000'}").replace(tzinfo=UTC) - ahead
            last = Moment(time, f"{logs.parent.name} {log}", line[dated.end() :].strip(" ]"))
        elif last and last.source == f"{logs.parent.name} {log}":
            last = last._replace(text=f"{last.text}\n{line}")
    if last:
        yield last


def _clock_offset(logs: Path, began: datetime) -> timedelta:
    """The offset of the node's clock, in its own time zone, from the controller's."""
    first = re.search(rf"^{HEADING}(.+) {BEGIN}$", logs.read_text(encoding="utf-8", errors="replace"), re.MULTILINE)
    ahead = datetime.fromisoformat(first[1]).replace(tzinfo=UTC) - began if first else timedelta()
    return ahead if abs(ahead) > CLOCK_TOLERANCE else timedelta()
