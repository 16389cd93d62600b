"""Finds out why this node's raylet or GCS has ended. A cause is named only if the node has evidence of it."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.session.run_record import read_boot_identity
from sage_cluster.on_node.system.file_tail import read_tail
from sage_cluster.on_node.watching.conditions import get_disk_space

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import CauseReport, RunRecord

LOG_TAIL_BYTES = 200_000
MAX_QUOTE_CHARACTERS = 300
FULL_DISK_FREE_BYTES = 2**20
MAX_LAST_WORDS_AGE_SECONDS = 60
PID_PATTERN = re.compile(r"^\[[^]\n]* [A-Z] (\d+) \d+\] ", re.MULTILINE)
MESSAGE_START = r'(?:^|\.(?:cc|h):\d+: |"message":")'
"""Matches the place where a message begins. Further on, it can quote the last words of another node or of a worker."""
LAST_WORDS_PATTERN = re.compile(
    r"agent failed, agent_name = (?P<agent>\w+)"
    rf"|{MESSAGE_START}(?P<sigterm>(?:GCS server )?received SIGTERM)"
    r"|^\[[^]\n]* C \d+ \d+\] (?P<fatal>.+)"
    rf"|{MESSAGE_START}(?P<lost_gcs>Failed to connect to GCS within .+)"
    rf"|{MESSAGE_START}(?P<signal>\*\*\* SIG(?!TERM)[A-Z]+ received.*)"
    rf"|{MESSAGE_START}(?P<exception>Unhandled exception: .+)",
    re.MULTILINE,
)
"""Matches the lines after which a server of Ray exits. Other errors may be unrelated to its end."""


def diagnose_exit(
    record: RunRecord, role: str, *, follows_oom_kill: bool = False, is_in_image: bool = False
) -> CauseReport:
    """Return the cause of the end of the recorded run's raylet or GCS, which ``role`` names."""

    def report(cause: str, detail: str, log: str = "") -> CauseReport:
        return {"node_id": record["node_id"], "cause": cause, "detail": detail, "log": log}

    name, log_name = ("GCS", "gcs_server.out") if role == "gcs" else ("raylet", record["log_name"])
    if _has_rebooted(record, is_in_image=is_in_image):
        return report("reboot", "the machine has booted since Ray started")
    match = LAST_WORDS_PATTERN.search(_read_log_end(f"{record['log_dir']}/{log_name}"))
    if not match:
        error_name = _find_error_log(record["log_dir"], log_name)
        if match := _find_own_last_error(f"{record['log_dir']}/{log_name}", f"{record['log_dir']}/{error_name}"):
            log_name = error_name
    kind = match.lastgroup if match else None
    free_bytes, total_bytes = get_disk_space(record["log_dir"])
    quote = match[kind].strip()[:MAX_QUOTE_CHARACTERS] if match and kind else ""
    if kind == "sigterm":
        cause = report("terminated", f"the {name} received SIGTERM", log_name)
    elif follows_oom_kill and kind in (None, "agent"):
        cause = report("out of memory", f"the kernel killed a process for lack of memory just before the {name} ended")
    elif "No space left on device" in quote or (total_bytes and free_bytes < FULL_DISK_FREE_BYTES):
        cause = report("disk full", f"the disk of {record['log_dir']} was full", log_name)
    elif kind == "agent":
        cause = report("agent died", f"Ray's {quote} ended, and the raylet followed it", f"{quote}.log")
    elif kind:
        cause = report("ray error", quote, log_name)
    else:
        cause = report("unknown", f"the {name} left no last error, as after SIGKILL", log_name)
    return cause


def _find_error_log(log_dir: str, output_name: str) -> str:
    """Return the name of a server's standard error, which changes each time that the log is cut."""
    name_by_cuts = {0: f"{output_name[:-3]}err"}
    pattern = re.compile(rf"(?:raylet|gcs_server)-cut(\d+)-{re.escape(name_by_cuts[0])}")
    with suppress(OSError):
        name_by_cuts |= {int(match[1]): match[0] for match in map(pattern.fullmatch, os.listdir(log_dir)) if match}
    return name_by_cuts[max(name_by_cuts)]


def _find_own_last_error(output_path: str, error_path: str) -> re.Match[str] | None:
    """Search the standard error beside a server's output. Workers write there too, until they have connected."""
    with suppress(OSError):
        if os.stat(error_path).st_mtime < os.stat(output_path).st_mtime - MAX_LAST_WORDS_AGE_SECONDS:
            return None  # the server wrote on after it
    own_pids = PID_PATTERN.findall(_read_log_end(output_path))[-1:]
    lines, is_own = [], True
    for line in _read_log_end(error_path).splitlines():
        if own_pids and (writer := PID_PATTERN.match(line)):  # a stack trace follows its writer's line
            is_own = writer[1] in own_pids
        if is_own:
            lines.append(line)
    return LAST_WORDS_PATTERN.search("\n".join(lines))


def _has_rebooted(record: RunRecord, *, is_in_image: bool) -> bool:
    boot_id, init_start = read_boot_identity()
    # In an image, process 1 belongs to the container, which a repair replaces.
    pairs = ((record["boot_id"], boot_id), (record["init_start"], 0 if is_in_image else init_start))
    return any(before and now and before != now for before, now in pairs)


def _read_log_end(path: str) -> str:
    with suppress(OSError), open(path, "rb") as file:
        return read_tail(file, LOG_TAIL_BYTES)
    return ""
