"""The suite that `sage-test try` runs, as text that a user can keep and edit."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from robot import running

from sage_cli.data import shipped
from sage_cluster.config import schema
from sage_results.recording.findings import APPLICATION
from SageLibrary.application.advice import KEEPALIVE
from SageLibrary.arguments.faults import ROLLING_RESTART, Faults
from SageLibrary.arguments.target import EACH_COMPONENT

SERVICE_PROMISES = ("answer at least 95 %", "stall at most 5 s")
FAST_KEEPALIVE = str(1000 * schema.FAST_KEEPALIVE)
OBJECT_STORE = 400_000_000
"""Bytes. The lab's own default suits only the small workloads of its suites."""
LASTING = "5 s"
SEPARATOR = "    "


@dataclass(frozen=True)
class TrialRow:
    """A test of one fault."""

    name: str
    fault: str
    target: str
    lasting: str


def rows_for(faults: Sequence[str]) -> list[TrialRow]:
    """A row for each of these faults, or the default rows. Raises ValueError for an unknown fault."""
    suite = running.TestSuite.from_file_system(shipped("resources/try.robot"))
    defaults = {test.body[0].args[0]: TrialRow(test.name, *test.body[0].args) for test in suite.tests}
    chosen = dict.fromkeys(map(Faults.parse, faults)) or defaults
    return [
        defaults.get(fault) or TrialRow(fault.title(), fault, _target_of(fault), _lasting(fault)) for fault in chosen
    ]


def _target_of(fault: str) -> str:
    if fault == ROLLING_RESTART:
        return "all workers"
    return "the head" if fault.startswith(("gcs", "dashboard")) else EACH_COMPONENT


def _lasting(fault: str) -> str:
    return "0 s" if fault.endswith(("killed", "terminated", "reboot", "reset", ROLLING_RESTART)) else LASTING


def cluster_settings(resources: Mapping[str, object], keepalive: str, *, has_default_size: bool) -> dict[str, object]:
    """The configuration keys of a trial's cluster. ``resources`` are keys too; those with None are left out."""
    settings: dict[str, object] = {"recovery.enabled": "${SUPERVISED}", "recovery.stable_after": 2}
    if keepalive == FAST_KEEPALIVE:
        settings["cluster.keepalive"] = schema.FAST_KEEPALIVE
    for role in ("head", "worker"):
        if keepalive != FAST_KEEPALIVE:
            settings[f"{role}.env.{KEEPALIVE}"] = escaped(keepalive)
        if has_default_size:
            settings[f"{role}.object_store_memory"] = OBJECT_STORE
    return settings | {key: value for key, value in resources.items() if value is not None}


def suite_text(
    application: str,
    arguments: Mapping[str, str],
    rows: Sequence[TrialRow],
    should: Sequence[str],
    *,
    is_service: bool,
    workers: int,
    settings: Mapping[str, object],
) -> str:
    """A suite that starts the application with these named ``arguments``, and has a test for each row."""
    start, template = (
        ("Serve Application", "Service Should Survive") if is_service else ("Submit Job", "Job Should Survive")
    )
    promises = should or (SERVICE_PROMISES if is_service else ())
    steps = [
        ("Bring The Lab Up",),
        *(("Configure", key, str(value)) for key, value in settings.items()),
        ("Save The Configuration",),
        (start, escaped(application).replace("=", "\\=")),
        *(("...", f"{name}={escaped(value)}") for name, value in arguments.items() if value),
    ]
    lines = [
        "*** Settings ***",
        "Documentation     The application runs without faults, and then under each fault of the table.",
        f"Metadata          {APPLICATION}    {escaped(application)}",
        "",
        "Resource          SageLibrary/cluster.resource",
        "",
        "Suite Setup       Start The Application",
        "Suite Teardown    Leave The Lab",
        "Test Teardown     Heal Every Fault",
        f"Test Template     {template}",
        "",
        "Test Tags         destructive",
        "\n",
        "*** Variables ***",
        f"${{WORKER COUNT}}     {workers}",
        "${CONFIGURATION}    documented",
        "\n",
        "*** Test Cases ***",
        "# FAULT    TARGET    LASTING    SHOULD",
        *(SEPARATOR.join([row.name, row.fault, row.target, row.lasting, *map(escaped, promises)]) for row in rows),
        "\n",
        "*** Keywords ***",
        "Start The Application",
        "    [Documentation]    It has to work without faults first.",
        *(SEPARATOR + SEPARATOR.join(step) for step in steps),
    ]
    return "\n".join(lines) + "\n"


def escaped(text: str) -> str:
    """A text as a cell that Robot reads back unchanged."""
    text = re.sub(r"(\\|[$@&%](?=\{)|^#|^\.\.\.$)", r"\\\1", text)
    text = re.sub(r"^ | $|(?<= ) ", "${SPACE}", text)
    return re.sub(r"[^\S ]", lambda space: f"\\u{ord(space[0]):04x}", text)
