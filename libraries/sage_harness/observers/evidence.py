"""Collects each node's logs, processes and network state into files of bounded size."""

from __future__ import annotations

import shlex
import time
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from sage_cluster.operations.journal import Journal
from sage_cluster.supervisor_process import SupervisorProcess
from sage_harness.observers.masked_configuration import MaskedConfiguration
from sage_lab import Capability, Lab, LabError
from sage_lab.faults import events as fault_events
from sage_lab.faults.agent import find_own_pids
from sage_lab.files import RAY_TEMP_DIRECTORY
from sage_lab.providers import Machine
from sage_results.recording.invocation import mask_secret
from sage_results.report.failures import (
    JOURNAL_FILE_NAME,
    LOG_HEADER_PREFIX,
    TEST_START_MARKER,
    UNIX_TIME_HEADER_PREFIX,
)
from sage_results.report.levels import HEALTH_POLL_REGEX

MAX_EVIDENCE_FILE_BYTES = 500_000
MAX_PROCESS_LINE_LENGTH = 300
EVIDENCE_COMMAND_TIMEOUT_SECONDS = 10.0
TAIL_AWK_PROGRAM = shlex.quote("$0 ~ poll { if (++polls <= 20) print; next } { print; if (++others == 200) exit }")
LOG_TAIL_COMMAND = (
    f"""tail -n 20000 "$log" | awk 1 | tac | awk -v poll={shlex.quote(HEALTH_POLL_REGEX)} {TAIL_AWK_PROGRAM} | tac"""
)
"""A shell command that prints the last 200 lines of a log.

Health check lines are counted separately and limited to 20, so that they do not crowd out the other lines.
"""
COMMAND_BY_EVIDENCE_FILE = {
    "processes.txt": "ps -eo pid,ppid,user,stat,etimes,rss,args --forest",
    "network.txt": "ip -brief address; ip route; ip -s link; ss -tanp; nft list ruleset",
    "kernel.txt": "dmesg --ctime | tail -n 100",
    "disk.txt": "df -h / /dev/shm /tmp; ls -laR /tmp | head -n 200",
    "ray_logs.txt": f'date -d "{{seconds}} seconds ago" '
    f'"+{LOG_HEADER_PREFIX}%F %T {TEST_START_MARKER}%n{UNIX_TIME_HEADER_PREFIX}%s"; cd "$0" || exit; '
    "find -path '*/session_2*/logs/*' -type f -newermt '{seconds} seconds ago' -printf '%P\\n' | "
    "grep -E '(out|err|log)$' | sort | while read -r log; "
    f'do [ -s "$log" ] && date -r "$log" "+{LOG_HEADER_PREFIX}%F %T $log" && {LOG_TAIL_COMMAND}; done; true',
}
JOURNAL_COMMAND = (
    'start=@$(date -d "{seconds} seconds ago" +%s); '
    f'date -d "$start" "+{LOG_HEADER_PREFIX}%F %T {TEST_START_MARKER}"; '
    f'date "+{LOG_HEADER_PREFIX}%F %T /system journal"; for boot in -2 -1 0; do '
    "journalctl --quiet --no-pager --no-hostname --boot=$boot --since=$start --output=short-iso-precise "
    r"2>/dev/null | grep -vE '^[^ ]+ (sshd[a-z-]*|systemd-logind|runuser)\[|[Ss]ession[- ]' | tail -n 200; done | "
    r"sed -E 's/^([0-9-]+)T([0-9:]+\.[0-9]{3})[^ ]*/\1 \2/'"
)
"""Prints the system journal of each boot since the test began, in the form of Ray's logs and without logins."""
OWN_COMMAND_BY_EVIDENCE_FILE = {
    "processes.txt": "ps -eo pid,ppid,user,stat,etimes,rss,comm --forest; echo; "
    """ps -U "$(id -u)" -ww -o pid,args | grep -E '/[r]ay/|[r]ay::' | grep -E '^ *({pids}) '; true""",
    "disk.txt": 'df -h / /dev/shm /tmp; find -H "$0" -user "$(id -u)" -ls 2>/dev/null | head -n 200',
    "ray_logs.txt": COMMAND_BY_EVIDENCE_FILE["ray_logs.txt"].replace("-type f", '-type f -user "$(id -u)"'),
}
"""The commands for existing machines, which other people use too. They run as the cluster's user, and show only the
files and command lines of the lab's Ray.
"""


@dataclass(frozen=True)
class EventLogPaths:
    """The paths of the cluster's operation journal and the lab's fault event log."""

    journal: Path
    faults: Path

    @classmethod
    def for_lab(cls, config_path: Path, lab_directory: Path) -> EventLogPaths:
        """Return the journal and fault log paths for the given cluster configuration file and lab directory."""
        return cls(Journal(config_path).path, lab_directory / fault_events.EVENT_LOG_FILE_NAME)


def list_evidence_files(lab: Lab) -> list[str]:
    """Return the files that `collect` can save for this lab's nodes. Full machines also have a system journal."""
    has_journal = lab.provider != "static" and not lab.unsupported_reason(Capability.OWN_KERNEL)
    return [*COMMAND_BY_EVIDENCE_FILE, *[JOURNAL_FILE_NAME] * has_journal]


def collect(
    lab: Lab,
    directory: Path,
    start_time: float,
    file_names: Collection[str] = tuple(COMMAND_BY_EVIDENCE_FILE),
    nodes: Collection[str] | None = None,
) -> list[str]:
    """Save each node's processes, network and disk state, and logs as files under ``directory``.

    Returns the nodes that did not answer; their files contain the error message instead. ``nodes`` defaults to all.

    ``start_time`` is the local monotonic time at which the test began. Ray logs that have not changed since then are
    left out.
    """
    configuration = MaskedConfiguration(lab.config_path)
    own_commands = OWN_COMMAND_BY_EVIDENCE_FILE if lab.provider == "static" else {}

    commands = COMMAND_BY_EVIDENCE_FILE | {JOURNAL_FILE_NAME: JOURNAL_COMMAND} | own_commands
    silent_nodes: set[str] = set()

    def collect_from_node(node: str) -> None:
        (directory / node).mkdir(parents=True, exist_ok=True)
        for name in file_names:
            try:
                command = commands[name]
                script = command.replace("{seconds}", f"{time.monotonic() - start_time + 1:.0f}")
                machine = lab.node(node)
                if "{pids}" in script:
                    pids = find_own_pids(machine)
                    script = script.replace("{pids}", "[0-9]+" if pids is None else "|".join(map(str, [0, *pids])))
                result = lab.run(
                    node,
                    ["sh", "-c", script, _get_ray_directory(machine)],
                    user="sage" if name in own_commands else "root",
                    timeout=EVIDENCE_COMMAND_TIMEOUT_SECONDS,
                )
                text = result.stdout + result.stderr
            except LabError as error:
                text = str(error)
                silent_nodes.add(node)
            text = configuration.mask(text)  # before any cut, which could leave the beginning of a secret
            if name == "processes.txt":
                text = "\n".join(map(_shorten_process_line, text.split("\n")))
            (directory / node / name).write_bytes(text.encode()[:MAX_EVIDENCE_FILE_BYTES])

    with ThreadPoolExecutor() as pool:
        list(pool.map(collect_from_node, [node.name for node in lab.nodes] if nodes is None else nodes))
    return sorted(silent_nodes)


def _get_ray_directory(machine: Machine) -> str:
    """Return the directory with the logs of the lab's Ray. Raises LabError if the lab has none on a shared machine."""
    if (directories := machine.own_ray_directories) is None:
        return RAY_TEMP_DIRECTORY
    if not directories:
        raise LabError("the lab's configuration names no temp_dir", where=machine.name, fix="set one for evidence")
    return directories[0]


def _shorten_process_line(line: str) -> str:
    return " ".join(map(mask_secret, line.split(" ")))[:MAX_PROCESS_LINE_LENGTH]


def copy_event_logs(lab: Lab, directory: Path) -> None:
    """Copy the most recent part of the operation journal and of the fault event log into ``directory``."""
    event_logs = EventLogPaths.for_lab(lab.config_path, lab.directory)
    _copy_file_tails(
        {"journal.jsonl": event_logs.journal, "faults.jsonl": event_logs.faults},
        directory,
        MaskedConfiguration(lab.config_path),
    )


def copy_config_and_supervisor_log(lab: Lab, directory: Path) -> None:
    """Copy the cluster's masked configuration and the end of the supervisor's log into ``directory``."""
    configuration = MaskedConfiguration(lab.config_path)
    (directory / "configuration.yaml").write_text(configuration.text, encoding="utf-8")
    _copy_file_tails({"supervisor.log": SupervisorProcess(lab.config_path).log_path}, directory, configuration)


def _copy_file_tails(
    source_paths_by_file_name: Mapping[str, Path], directory: Path, configuration: MaskedConfiguration
) -> None:
    for name, path in source_paths_by_file_name.items():
        if path.exists():
            # The margin keeps the cut from leaving the end of a secret.
            text = configuration.mask(
                path.read_bytes()[-2 * MAX_EVIDENCE_FILE_BYTES :].decode(errors="surrogateescape")
            )
            (directory / name).write_bytes(text.encode(errors="surrogateescape")[-MAX_EVIDENCE_FILE_BYTES:])
