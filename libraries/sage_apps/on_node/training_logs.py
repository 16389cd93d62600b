"""Follow the files in which Ray Train and Tune record each report and checkpoint on this node.

Train V2 logs them on its workers. Tune, which also runs Train V1, writes a ``result.json`` for each trial beside its
driver. The driver's output is no substitute, because Ray drops similar lines from it.
"""

from __future__ import annotations

import json
import re
import zlib
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

Record = dict[str, Any]
_REPORT_PATTERN = re.compile(r"Reporting training result (\d+): \w+\(checkpoint=(.*?), metrics=(.*)", re.DOTALL)
_METRIC_PATTERN = re.compile(r"'([^']+)': (?:np\.\w+\()?(-?\d+\.?\d*(?:e[-+]?\d+)?)[,})]")
_CHECKPOINT_PATTERN = re.compile(r"Checkpoint successfully created at: .*/([^/]+)/[^/]+\)")
_TUNE_METRIC_PATTERN = re.compile(r"pid|timestamp|training_iteration|time_this_iter_s|time_total_s|\w+_since_restore")


def _digest(text: str) -> int:
    """Return a number that identifies a text. A trial's name has its parameters, which may be secret."""
    return zlib.crc32(text.encode())


def parse_train_line(path: Path, line: str) -> Record | None:
    entry = json.loads(line)
    if entry["world_rank"]:
        return None
    source = {"run": _digest(entry["run_name"]), "process": path.stem}
    if match := _REPORT_PATTERN.match(entry["message"]):
        metrics = {name: float(value) for name, value in _METRIC_PATTERN.findall(match[3])}
        return {**source, "index": int(match[1]), "has_checkpoint": match[2] != "None", "metrics": metrics}
    # Reports are only in the application's log. Checkpoints are in the system's log too, whatever the log level.
    return source if "-sys-" in path.name and _CHECKPOINT_PATTERN.match(entry["message"]) else None


def parse_tune_line(path: Path, line: str) -> Record:
    result = json.loads(line)
    return {
        "run": _digest(path.parent.name),
        "process": f"{result['node_ip']}:{result['pid']}",
        "index": result["iterations_since_restore"],
        "has_checkpoint": bool(result.get("checkpoint_dir_name")),
        "metrics": {
            name: value
            for name, value in result.items()
            if type(value) in {int, float} and not _TUNE_METRIC_PATTERN.fullmatch(name)
        },
        "trial": result["trial_id"],
        "was_stopped": bool(result.get("done")),
        # Tune continues this count for a function too, even if that ignores its checkpoint.
        "class_iteration": 0 if "checkpoint_dir_name" in result else result["training_iteration"],
    }


def parse_worker_line(_path: Path, line: str) -> Record | None:
    """Find a checkpoint that no report names: that of a Trainable class, or of another rank than the first."""
    return {"run": _digest(match[1])} if (match := _CHECKPOINT_PATTERN.search(line)) else None


class TrainingLogs:
    """Reads the new records of a Ray session. A record without an ``index`` is a checkpoint, and any other a report.

    Existing files belong to other jobs. After a reboot, those that still grow belong to this one.
    """

    def __init__(self, session: Path, *, is_after_reboot: bool = False) -> None:
        self._session = session
        self._sizes: dict[Path, int] = {}
        self._last_lines: dict[Path, tuple[int, bytes]] = {}
        for path, _ in self._list_files(()):
            with suppress(OSError):
                self._sizes[path] = path.stat().st_size
        self._ignored = set() if is_after_reboot else set(self._sizes)

    def read_new_records(self, busy_pids: Collection[str]) -> list[Record]:
        """Return the records since the last call. One that is read again has the same ``id``."""
        records = []
        for path, parse in self._list_files(busy_pids):
            for line in () if path in self._ignored else self._read_new_lines(path):
                with suppress(ValueError, KeyError, TypeError):  # a fault can tear a line
                    if record := parse(path, line):
                        records.append({**record, "id": _digest(line)})
        return records

    def _list_files(self, pids: Collection[str]) -> Iterator[tuple[Path, Callable[[Path, str], Record | None]]]:
        with suppress(OSError):
            for path in self._session.glob("logs/train/ray-train-*-worker-*.log"):
                yield path, parse_train_line
            for path in self._session.glob("artifacts/*/*/driver_artifacts/*/result.json"):
                yield path, parse_tune_line
            for path in self._session.glob("logs/worker-*.err") if pids else ():
                if path.stem.rpartition("-")[2] in pids:
                    yield path, parse_worker_line

    def _read_new_lines(self, path: Path) -> Iterator[str]:
        with suppress(OSError):
            if (size := path.stat().st_size) == self._sizes.get(path):
                return
            self._sizes[path] = size
            offset, last_line = self._last_lines.get(path, (0, b""))
            with path.open("rb") as file:
                file.seek(offset)
                if file.read(len(last_line)) != last_line:  # Tune puts an older copy back when it restarts a trial
                    file.seek(0)
                while (line := file.readline()).endswith(b"\n"):
                    self._last_lines[path] = file.tell() - len(line), line
                    yield line.decode(errors="replace")
