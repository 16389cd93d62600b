"""The suite that `sage-test try` runs, as text that a user can keep and edit."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from robot import running

from sage_cli.data import shipped
from SageLibrary.arguments.faults import ROLLING_RESTART, Faults

JOB_TARGET, SERVICE_TARGET = "the busiest worker", "a node with a replica"
SERVICE_PROMISES = ("answer at least 95 %", "stall at most 5 s")
SERVICE_SETTINGS = ("head.num_cpus=0", "worker.num_cpus=2")
"""Keeps replicas off the head, where a fault would also hit Serve's controller and the proxy that gets the requests."""
LASTING = "5 s"
SEPARATOR = "    "


@dataclass(frozen=True)
class TrialRow:
    """A test of one fault."""

    name: str
    fault: str
    target: str
    lasting: str


def rows_for(faults: Sequence[str], *, is_service: bool) -> list[TrialRow]:
    """A row for each of these faults, or the default rows. Raises ValueError for an unknown fault."""
    suite = running.TestSuite.from_file_system(shipped("resources/try.robot"))
    defaults = {test.body[0].args[0]: TrialRow(test.name, *test.body[0].args) for test in suite.tests}
    chosen = dict.fromkeys(map(Faults.parse, faults)) or defaults
    rows = [
        defaults.get(fault) or TrialRow(fault.title(), fault, _target_of(fault), _lasting(fault)) for fault in chosen
    ]
    return [replace(row, target=SERVICE_TARGET) if is_service and row.target == JOB_TARGET else row for row in rows]


def _target_of(fault: str) -> str:
    if fault == ROLLING_RESTART:
        return "all workers"
    return "the head" if fault.startswith(("gcs", "dashboard")) else JOB_TARGET


def _lasting(fault: str) -> str:
    return "0 s" if fault.endswith(("killed", "terminated", "reboot", "reset", ROLLING_RESTART)) else LASTING


def suite_text(
    application: str,
    arguments: Mapping[str, str],
    rows: Sequence[TrialRow],
    should: Sequence[str],
    *,
    is_service: bool,
    workers: int,
    cpus: int | None,
) -> str:
    """A suite that starts the application with these named ``arguments``, and has a test for each row."""
    start, template = (
        ("Serve Application", "Service Should Survive") if is_service else ("Submit Job", "Job Should Survive")
    )
    promises = should or (SERVICE_PROMISES if is_service else ())
    declared = [("Declare Worker", f"worker-{number + 1}", f"cpus={cpus}") for number in range(workers) if cpus]
    steps = [
        ("Bring The Lab Up With A Running Cluster", *(SERVICE_SETTINGS if is_service else ())),
        *declared,
        (start, escaped(application).replace("=", "\\=")),
        *(("...", f"{name}={escaped(value)}") for name, value in arguments.items() if value),
    ]
    lines = [
        "*** Settings ***",
        "Documentation     The application runs without faults, and then under each fault of the table.",
        "",
        "Resource          SageLibrary/cluster.resource",
        "",
        "Suite Setup       Start The Application",
        "Suite Teardown    Leave The Lab",
        "Test Teardown     Heal Every Fault",
        "Test Timeout      45 minutes",
        f"Test Template     {template}",
        "",
        "Test Tags         destructive",
        "\n",
        "*** Variables ***",
        f"${{WORKER COUNT}}    {workers}",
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
