"""Reads a lab's fault event log."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from sage_lab.faults.events import EVENT_LOG_FILE_NAME


def read_fault_events(lab_directory: Path) -> list[dict[str, Any]]:
    """Return all events in the fault log, oldest first. The list is empty if no fault has been injected yet."""
    try:
        text = (lab_directory / EVENT_LOG_FILE_NAME).read_text(encoding="utf-8")
    except FileNotFoundError:
        return []
    return [json.loads(line) for line in text.splitlines()]
