"""Collects the same evidence for a failed pytest test as for a failed Robot test."""

from __future__ import annotations

import shutil
from pathlib import Path

from sage_lab import Lab
from sage_results.report.failures import EVIDENCE_PAGE, evidence_name, write_evidence
from SageLibrary.observers.evidence import collect, copy_configuration_and_log, copy_events


def keep_evidence(lab: Lab, results: Path, test: str, began: float) -> str:
    """Save all nodes' state since ``began`` (monotonic seconds) below ``results``. Returns a line with the path."""
    directory = results / evidence_name(test)
    shutil.rmtree(directory, ignore_errors=True)
    try:
        collect(lab, directory, began)
        copy_configuration_and_log(lab, directory)
        copy_events(lab, directory)
        write_evidence(directory, test)
    except OSError as error:  # raised from a hook, it would end the whole session
        return f"The evidence could not be written: {error}"
    return f"Evidence of every node: {directory / EVIDENCE_PAGE}"
