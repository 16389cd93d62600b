"""Takes the evidence of a test at its first failure, before anything heals the nodes."""

from __future__ import annotations

import json
import shutil
import time
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn

from sage_cluster import SageError
from sage_harness.observers.evidence import MAX_EVIDENCE_FILE_BYTES, collect, list_evidence_files
from sage_harness.observers.masked_configuration import MaskedConfiguration
from sage_lab import Capability, LabError
from sage_results.report.failures import CONSOLE_FILE_NAME, JOURNAL_FILE_NAME, RAY_LOGS_FILE_NAME
from SageLibrary.checker.handled_failures import is_failure_handled

if TYPE_CHECKING:
    from sage_harness.context import Context


class FailureMomentListener:
    """Keeps the nodes' state at a test's first failed step. A failure that the suite handles does not count."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context
        context.take_evidence = self._take_unless_handled
        self._is_waiting = False
        self._start_time = 0.0
        self._step: result.Keyword | None = None
        self._console_offsets: dict[str, int] = {}
        self._taken: TemporaryDirectory[str] | None = None
        self._silent_nodes: list[str] = []

    def start_test(self, _: running.TestCase, __: result.TestCase) -> None:
        self.close()
        self._is_waiting = self._context.has_lab and not BuiltIn().dry_run_active
        self._start_time = time.monotonic()
        self._console_offsets = {name: len(text) for name, text in self._read_consoles().items()}

    def start_keyword(self, _: running.Keyword, outcome: result.Keyword) -> None:
        self._step = outcome

    def end_keyword(self, _: running.Keyword, outcome: result.Keyword) -> None:
        if outcome.failed:
            self._step = outcome
            self._take_unless_handled()

    def end_test(self, _: running.TestCase, __: result.TestCase) -> None:
        self._is_waiting = False

    def close(self) -> None:
        if self._taken:
            self._taken.cleanup()
        self._taken = None

    def save(self, directory: Path, *, has_later_failures: bool) -> None:
        """Write the evidence of the test that has just ended. If no step failed, it is taken now."""
        lab = self._context.lab
        if self._taken:
            shutil.copytree(Path(self._taken.name, "evidence"), directory, dirs_exist_ok=True)
            # A node that was down has logs only now. Its journal reaches back into the boot that failed.
            logs = [name for name in list_evidence_files(lab) if name in {RAY_LOGS_FILE_NAME, JOURNAL_FILE_NAME}]
            collect(lab, directory, self._start_time, logs, self._silent_nodes)
            if has_later_failures:
                with TemporaryDirectory() as later:
                    collect(lab, Path(later), self._start_time, [RAY_LOGS_FILE_NAME])
                    for node in lab.nodes:
                        shutil.copy(
                            Path(later, node.name, RAY_LOGS_FILE_NAME), directory / node.name / "logs_at_end.txt"
                        )
        else:
            self._take(directory)

    def _take_unless_handled(self) -> None:
        if self._is_waiting and self._context.has_lab and not is_failure_handled(self._step, by_retry=True):
            self._is_waiting, self._taken = False, TemporaryDirectory()
            directory = Path(self._taken.name, "evidence")  # a copy of the private parent would be private too
            directory.mkdir()
            with suppress(OSError, LabError):  # the step's own failure must be the one that is reported
                self._take(directory)

    def _take(self, directory: Path) -> None:
        lab = self._context.lab
        self._silent_nodes = collect(lab, directory, self._start_time, list_evidence_files(lab))
        mask = MaskedConfiguration(lab.config_path).mask
        for name, text in self._read_consoles().items():
            new_text = mask(text[offset:] if (offset := self._console_offsets.get(name, 0)) <= len(text) else text)
            (directory / name / CONSOLE_FILE_NAME).write_bytes(new_text.encode()[-MAX_EVIDENCE_FILE_BYTES:])
        try:
            status = self._context.cluster.status_cluster().to_dict()
        except SageError as error:
            status = {"problem": str(error)}
        (directory / "status.json").write_text(mask(json.dumps(status, indent=2)), encoding="utf-8")

    def _read_consoles(self) -> dict[str, str]:
        consoles = {}
        if self._context.has_lab and not self._context.lab.unsupported_reason(Capability.OWN_KERNEL):
            for node in self._context.lab.nodes:
                with suppress(OSError, LabError):
                    consoles[node.name] = node.console()
        return consoles
