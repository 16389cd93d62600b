"""What a failed test leaves behind: each node's logs, processes and network, in files of bounded size."""

from __future__ import annotations

import json
import os
import shutil
import textwrap
import time
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from robot import result, running
from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn
from robot.utils import ErrorDetails

from sage_cluster import SageError
from sage_cluster.supervision.process import SupervisorProcess
from sage_lab import Lab, LabError
from sage_lab.faults import Origin
from sage_results.recording.rows import called, named
from sage_results.recording.run import RecordedTest
from sage_results.recording.verdict import LEFT_OUT, InconclusiveError, InfraError, Outcome, outcome_of
from sage_results.report import baseline
from sage_results.report.failures import BEGIN, HEADING, LOG, evidence_name, write_evidence
from sage_results.report.lanes import draw
from sage_results.report.moments import Moment, moments
from SageLibrary.keep_lab import how_to_end
from SageLibrary.listeners.operations import OperationCheck
from SageLibrary.listeners.recorder import Files, Recorder
from SageLibrary.observers.residue_check import ResidueCheck
from SageLibrary.tags import BREAKS, OPERATION

if TYPE_CHECKING:
    from SageLibrary.context import Context

FILE_BYTES = 500_000
COLLECT_SECONDS = 10.0
STANDSTILL_SECONDS = 2.0
LEFT_BY = {
    Origin.TEST: (AssertionError, "the test left behind"),
    Origin.LAB: (InfraError, "a fault was healed, and the lab left behind"),
    Origin.UNKNOWN: (InconclusiveError, "it is unknown who left behind"),
}
"""What kind of failure something left behind is, and how its message begins; the most severe first."""
QUERIES = {
    "processes.txt": "ps -eo pid,ppid,user,stat,etimes,rss,args --forest | cut -c 1-300",
    "network.txt": "ip -brief address; ip route; ip -s link; ss -tanp; nft list ruleset",
    "kernel.txt": "dmesg --ctime | tail -n 100",
    "disk.txt": "df -h / /dev/shm /tmp; ls -laR /tmp | head -n 200",
    "ray_logs.txt": f'date -d "{{seconds}} seconds ago" "+{HEADING}%F %T {BEGIN}"; cd /tmp/ray; '
    "find -path '*/session_2*/logs/*' -type f -newermt '{seconds} seconds ago' -printf '%P\\n' | "
    "grep -E '(out|err|log)$' | sort | while read -r log; "
    f'do [ -s "$log" ] && date -r "$log" "+{HEADING}%F %T $log" && tail -n 200 "$log"; done; true',
}


class EvidenceListener:
    """Records every test for the page at the end of the run; of one that has a lab, what happened on it meanwhile."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context
        self._recorder = Recorder(context.timeline)
        self._residue = ResidueCheck()
        self._operations = OperationCheck(context)
        self._recording = False
        self._results: Path | None = None

    def start_library_keyword(self, _: running.Keyword, keyword: running.LibraryKeyword, __: result.Keyword) -> None:
        """Before an operation the nodes are looked at, unless it is known how they are."""
        if OPERATION in keyword.tags and self._context.has_lab:
            self._operations.begin()

    def end_library_keyword(self, _: running.Keyword, keyword: running.LibraryKeyword, __: result.Keyword) -> None:
        """Check what an operation did."""
        if not self._context.has_lab:
            return
        broke = BREAKS in keyword.tags
        self._operations.end(broke=broke, changed=broke or not (OPERATION in keyword.tags or "Should" in keyword.name))

    def start_test(self, data: running.TestCase, _: result.TestCase) -> None:
        """Begin the test's recording."""
        self._context.last_result = None  # that of an earlier test proves nothing in this one
        self._recording = self._context.has_lab
        if self._recording:
            self._residue.begin(self._context.lab, data.parent.full_name)
            self._context.pulse.begin()
        if not BuiltIn().dry_run_active:
            self._recorder.start_test(data.name, data.parent.full_name)
            if self._recording:
                self._recorder.use(self._context.lab_description)

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        """End the test's recording; a test that leaves residue fails, and one that failed leaves a bundle.

        A test that is infra or inconclusive has that as a tag. The message has what was found, and where it lies.
        """
        if BuiltIn().dry_run_active:
            return
        self._results = self._context.results()
        # That of an earlier run in the same directory would be taken for this one's.
        shutil.rmtree(self._results / evidence_name(result.full_name), ignore_errors=True)
        if data.template:
            _name_rows(data, result)
        lab = self._context.lab if self._recording and self._context.has_lab else None
        if lab:
            self._look_for_a_standstill(result)
            self._look_for_residue(lab, result)
            if problems := self._operations.problems():
                _add_failure(result, AssertionError("\n".join(problems)))
        outcome = outcome_of(result.status, result.message)
        if outcome in {Outcome.INFRA, Outcome.INCONCLUSIVE}:
            result.tags.add(f"verdict-{outcome.value}")
        test = self._record(data, result, Files.of(lab.config_path, lab.directory) if lab else None)
        if not lab:
            return
        picture = draw(test.recording, f"States of the nodes in {data.name}")
        if picture:
            logger.info(picture, html=True)
        if result.failed and not LEFT_OUT.match(result.message):  # else Ctrl-C takes as long as all tests to come
            self._context.failures.append(result.message)
            self._leave_bundle(lab, self._results / evidence_name(result.full_name), test.recording.begin, result)
        elif result.passed:
            with TemporaryDirectory() as directory:
                collect(lab, Path(directory), test.recording.begin, [LOG])
                baseline.keep(self._results, result.full_name, _messages(lab, Path(directory), test.recording.begin))

    def _record(self, data: running.TestCase, result: result.TestCase, files: Files | None) -> RecordedTest:
        log = Path(str(BuiltIn().get_variable_value("${LOG FILE}", "NONE"))).name
        return self._recorder.end_test(
            *(data.name, data.parent.full_name, result.status, result.message, files),
            source=os.path.relpath(data.source) if data.source else "robot",
            line=data.lineno or 0,
            step="" if data.template else _failed_step(data, result),
            tags=tuple(result.tags),
            log="" if log == "NONE" else f"{log}#{result.id}",
        )

    def _look_for_a_standstill(self, result: result.TestCase) -> None:
        seconds = self._context.pulse.worst()
        if result.failed and seconds >= STANDSTILL_SECONDS:
            message = textwrap.indent(result.message, "    ")  # so that its parts do not count one by one
            result.message = _as_raised(InfraError(f"this machine stalled for {seconds:.1f} s meanwhile:\n{message}"))

    def _look_for_residue(self, lab: Lab, result: result.TestCase) -> None:
        try:
            left = self._residue.end(lab)
        except LabError as error:
            problem: AssertionError = InfraError(f"the nodes could not be looked at after the test: {error}")
        else:
            if not left:
                return
            kind, begin = next(LEFT_BY[origin] for origin in LEFT_BY if origin in {leak.origin for leak in left})
            problem = kind(f"{begin}: {'; '.join(map(str, left))}")
        _add_failure(result, problem)

    def _leave_bundle(self, lab: Lab, directory: Path, begin: float, result: result.TestCase) -> None:
        collect(lab, directory, begin)
        status = directory / "status.json"
        try:
            status.write_text(json.dumps(self._context.cluster.status_cluster().to_dict(), indent=2))
        except SageError as error:
            status.write_text(json.dumps({"problem": str(error)}))
        log = SupervisorProcess(lab.config_path).log_path
        _copy({"configuration.yaml": lab.config_path, "supervisor.log": log}, directory)
        messages = baseline.compared(self._context.results(), result.full_name, _messages(lab, directory, begin))
        write_evidence(directory, result.full_name, messages)
        result.message += f"\n\nEvidence of every node: {directory}"

    def close(self) -> None:
        """The run is over: write its page of timelines and figures, and name a lab that no suite has left."""
        if self._context.has_lab and self._context.owns_lab:
            end = how_to_end(self._context.lab.name)
            logger.console(f"The lab stays up: no suite said 'Leave The Lab' in its teardown. Take it down with: {end}")
        page = self._recorder.close(self._results) if self._results else None
        if page:
            logger.console(f"Run:     {page}")


def _name_rows(data: running.TestCase, result: result.TestCase) -> None:
    """Name the row in each failure of a table."""
    rows = []
    for row, ended in zip(data.body, result.body, strict=False):
        if ended.failed and row.source and row.source.suffix == ".robot":
            cells = row.args or (row.name,) if isinstance(row, running.Keyword) else ()
            rows.append((called(os.path.relpath(row.source), row.lineno, cells), ended.message))
    result.message = named(result.message, rows)


def _add_failure(result: result.TestCase, problem: AssertionError) -> None:
    result.message = "\n\n".join([*([result.message] if result.failed else []), _as_raised(problem)])
    result.status = "FAIL"


def _failed_step(data: running.TestCase, result: result.TestCase) -> str:
    """The first step of the test itself that failed, with its place."""
    for step, ended in zip(data.body, result.body, strict=False):
        if ended.failed and isinstance(step, running.Keyword) and step.source:
            return called(os.path.relpath(step.source), step.lineno, (step.name, *map(str, step.args)))
    return ""


def _as_raised(error: AssertionError) -> str:
    """The message that a test has when a keyword raises this."""
    return str(ErrorDetails(error).message)


def collect(lab: Lab, directory: Path, begin: float, names: Collection[str] = tuple(QUERIES)) -> None:
    """Write the state of every node into ``directory``; a node that does not answer leaves its error.

    ``begin`` is when the test began, in seconds on the monotonic clock; the node converts it to its own clock.
    """

    def query(node: str) -> None:
        (directory / node).mkdir(parents=True, exist_ok=True)
        for name in names:
            try:
                script = QUERIES[name].replace("{seconds}", f"{time.monotonic() - begin + 1:.0f}")
                done = lab.run(node, ["sh", "-c", script], timeout=COLLECT_SECONDS)
                text = done.stdout + done.stderr
            except LabError as error:
                text = str(error)
            (directory / node / name).write_bytes(text.encode()[:FILE_BYTES])

    with ThreadPoolExecutor() as pool:
        list(pool.map(query, [node.name for node in lab.nodes]))


def _messages(lab: Lab, directory: Path, begin: float) -> list[Moment]:
    """All messages since then: those of the nodes, as they were collected there, and those of this machine's files."""
    files = Files.of(lab.config_path, lab.directory)
    _copy({"journal.jsonl": files.journal, "faults.jsonl": files.faults}, directory)
    began = datetime.now(UTC) - timedelta(seconds=time.monotonic() - begin + 1)
    return moments(directory, began, {node.cluster_address: node.name for node in lab.nodes})


def _copy(files: Mapping[str, Path], directory: Path) -> None:
    for name, path in files.items():
        if path.exists():
            (directory / name).write_bytes(path.read_bytes()[-FILE_BYTES:])
