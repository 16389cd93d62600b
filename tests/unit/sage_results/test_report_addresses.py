"""Node names replace addresses in the chronological log."""

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest

from sage_results.report.moments import read_evidence_log_messages


@pytest.mark.parametrize(
    ("text", "names", "expected"),
    [
        ("10.0.0.15 110.0.0.1", {"10.0.0.1": "head"}, "10.0.0.15 110.0.0.1"),
        ("10.0.0.1:22 node_10.0.0.1.", {"10.0.0.1": "head"}, "head:22 node_head."),
        ("", {}, ""),
    ],
)
def test_only_whole_addresses_are_replaced(text: str, names: dict[str, str], expected: str, tmp_path: Path) -> None:
    time = datetime(2026, 1, 1, tzinfo=UTC)
    (tmp_path / "journal.jsonl").write_text(json.dumps({"time": time.isoformat(), "event": text}))
    assert [message.text for message in read_evidence_log_messages(tmp_path, time, names)] == [expected]
