"""Save the nodes' logs and state after a failed pytest test, in the same way as after a failed Robot test."""

from __future__ import annotations

import shutil
from pathlib import Path

from sage_harness.observers.evidence import collect, copy_config_and_supervisor_log, copy_event_logs
from sage_lab import Lab
from sage_results.report.failures import EVIDENCE_PAGE_NAME, get_evidence_path, write_evidence_page


def save_evidence(lab: Lab, results_directory: Path, test_id: str, start_time: float) -> str:
    """Save the logs and state of all nodes in a subdirectory of ``results_directory``.

    ``start_time`` is the value of `time.monotonic` when the test started. Returns a message that says where the files
    are, or why they could not be written.
    """
    directory = results_directory / get_evidence_path(test_id)
    shutil.rmtree(directory, ignore_errors=True)
    try:
        collect(lab, directory, start_time)
        copy_config_and_supervisor_log(lab, directory)
        copy_event_logs(lab, directory)
        write_evidence_page(directory, test_id)
    except OSError as error:  # an exception from a hook would end the whole pytest session
        return f"The evidence could not be written: {error}"
    return f"Evidence of every node: {directory / EVIDENCE_PAGE_NAME}"
