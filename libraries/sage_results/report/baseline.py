"""What the nodes logged when a test last passed: where it fails later, the lines that are new stand out."""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable, Sequence
from pathlib import Path

from sage_results.report.failures import NO_WORD
from sage_results.report.moments import Moment

DIRECTORY = "baselines"
PART = re.compile(r"/(attempt-\d+|pabot_results/[^/]+)$")
"""The end of the path where a part of a run leaves its files: its tests are those of the whole run."""
DIRECTORIES = ("a b", "A+b=c,d@e~f", "a-b_c.d")
"""Names of Ray's directories in random configurations, with characters that shells and patterns misread.
Stored baselines depend on them."""
VARYING = re.compile("|".join([*map(re.escape, DIRECTORIES), r"\b(?=[a-f]*\d)[0-9a-f]{8,}\b", r"\d+"]))
"""What is another one in each run: directories of the configuration, identifiers, numbers."""


def keep(results: Path, test: str, messages: Iterable[Moment]) -> None:
    """Remember the messages of the time in which this test passed, as a checksum of each different one."""
    path = _path(results, test)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(sorted({_checksum(one) for one in messages})), encoding="utf-8")


def compared(results: Path, test: str, messages: Sequence[Moment]) -> list[Moment]:
    """The same messages, ``new`` where there was none like it when this test last passed; none is if it never did."""
    path = _path(results, test)
    if not path.exists():
        return list(messages)
    known = {*path.read_text(encoding="utf-8").split()}
    return [one._replace(new=_checksum(one) not in known) for one in messages]


def whole_run(results: Path) -> Path:
    """The directory of the whole run, given that of an attempt, of one of its parallel suites, or its own."""
    return Path(PART.sub("", str(results)))


def _path(results: Path, test: str) -> Path:
    return whole_run(results) / DIRECTORY / f"{NO_WORD.sub('_', test)}.txt"


def _checksum(one: Moment) -> str:
    return f"{zlib.crc32(VARYING.sub('0', f'{one.source} {one.text}').encode()):08x}"
