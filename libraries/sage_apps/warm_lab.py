"""The state that one run with KEEP_LAB=warm leaves for the next."""

from __future__ import annotations

import json
import secrets
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from pathlib import Path

from robot.api import logger

from sage_harness.labs import keep_lab, lab_choice
from sage_harness.labs.lab_recovery import BACKUP_FILE_NAME
from sage_lab import Lab, Topology, sweep
from sage_lab.expiry import LabClaim, is_expiring
from sage_lab.state import get_lab_directory, write_json_atomically

RECORD_FILE_NAME = "warm.json"
IDLE_MINUTES = 30


@dataclass
class WarmRecord:
    """The contents of a warm lab. The record is on disk only between runs, so a killed run leaves none."""

    seed: str = field(default_factory=lambda: str(secrets.randbelow(10_000)))
    """The seed of the random settings, for runs that name none."""
    own_files: dict[str, list[str]] = field(default_factory=dict)
    """The files that each node had before any application."""
    config: str = ""
    """The configuration of a running cluster that waits for a suite, if there is one."""
    packages: str = ""
    """The digest of the installed requirements, or an empty string if only a deployment can compare them."""
    serve: str = ""
    """The digest of Serve's own settings, while Serve runs without an application."""


@dataclass
class WarmLab:
    """A warm lab during a run."""

    claim: LabClaim
    record: WarmRecord
    own_package_settings: dict[str, object] | None = None
    """The suite's package settings, while its configuration has those of the kept cluster instead."""
    has_application: bool = False
    has_reused_serve: bool = False

    def save(self, directory: Path) -> None:
        write_json_atomically(directory / RECORD_FILE_NAME, asdict(self.record))


def open_lab(topology: Topology) -> tuple[Lab, bool, WarmLab | None]:
    """Return the lab for this run, whether the run may remove it, and its state if the run keeps it warm.

    A warm lab is rebuilt unless this run asks for it and the last one has cleaned it. Raises LabError.
    """
    directory, is_wanted = get_lab_directory(None), keep_lab.read_keep_lab_mode() == keep_lab.KEEP_WARM
    warm = None
    with ExitStack() as claims:
        if is_expiring(directory):
            claim = LabClaim(directory)
            claims.callback(claim.release)
            if is_wanted and (record := _take_record(directory)):
                warm = WarmLab(claim, record)
            else:
                reason = "its last run did not clean up" if is_wanted else "this run does not ask for it"
                announce(f"cold start: removing the warm lab, because {reason}")
                sweep(directory.name)
        lab, owns_lab = lab_choice.attach_or_build_lab(topology)
        if warm and warm.claim.is_valid:
            warm.claim.start_timer(60 * IDLE_MINUTES)
            claims.pop_all()
            return lab, True, warm
    if warm:
        announce("cold start: the warm lab had other nodes, another Ray or a broken node")
    if not is_wanted:
        return lab, owns_lab, None
    if not owns_lab or lab.provider == "static":
        logger.warn(f"the lab {lab.name} is not kept warm, because this run did not create its machines")
        return lab, owns_lab, None
    warm = WarmLab(LabClaim(lab.directory), WarmRecord())
    warm.claim.start_timer(60 * IDLE_MINUTES)
    return lab, True, warm


def announce(text: str) -> None:
    logger.info(text, also_console=True)


def _take_record(directory: Path) -> WarmRecord | None:
    """Read and delete the record, and put the lab's own configuration back. Return None if either is unusable."""
    path = directory / RECORD_FILE_NAME
    try:
        record = WarmRecord(**json.loads(path.read_bytes()))
        path.unlink()
        (directory / BACKUP_FILE_NAME).replace(directory / "config.yaml")
    except (OSError, ValueError, TypeError):
        return None
    return record
