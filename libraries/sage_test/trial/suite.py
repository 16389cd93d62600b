"""Generate the Robot suite that `sage-test try` runs. The suite is plain text that a user can keep and edit."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sage_cluster.config import schema
from sage_results.recording.findings import APPLICATION_NAME_METADATA_KEY
from SageLibrary.application.advice import KEEPALIVE_ENV_VAR
from SageLibrary.arguments.cell import escape_robot_cell

FAST_KEEPALIVE_MS_TEXT = str(1000 * schema.FAST_KEEPALIVE_SECONDS)
TRIAL_OBJECT_STORE_BYTES = 400_000_000
"""The object store size in bytes. The lab's default is only large enough for the built-in workloads."""
ROBOT_CELL_SEPARATOR = "    "


def make_cluster_settings(
    resource_settings: Mapping[str, object], keepalive_ms: str, *, uses_default_node_size: bool
) -> dict[str, object]:
    """Return the cluster settings for `sage-test try`, keyed by dotted names such as ``head.num_cpus``.

    The result includes each entry of ``resource_settings`` whose value is not None.
    """
    settings: dict[str, object] = {"recovery.enabled": "${SUPERVISED}", "recovery.stable_after": 2}
    if keepalive_ms == FAST_KEEPALIVE_MS_TEXT:
        settings["cluster.keepalive"] = schema.FAST_KEEPALIVE_SECONDS
    for role in ("head", "worker"):
        if keepalive_ms != FAST_KEEPALIVE_MS_TEXT:
            settings[f"{role}.env.{KEEPALIVE_ENV_VAR}"] = escape_robot_cell(keepalive_ms)
        if uses_default_node_size:
            settings[f"{role}.object_store_memory"] = TRIAL_OBJECT_STORE_BYTES
    return settings | {key: value for key, value in resource_settings.items() if value is not None}


def render_trial_suite(
    application: str,
    app_start_arguments: Mapping[str, str],
    cells_by_test_name: Mapping[str, Sequence[str]],
    *,
    is_service: bool,
    workers: int,
    settings: Mapping[str, object],
    dependencies: Sequence[Sequence[str]],
    template: str = "",
) -> str:
    """Return the text of a Robot suite that starts an application and tests it under faults.

    ``app_start_arguments`` are passed by name to the Robot keyword that starts the application. ``cells_by_test_name``
    maps the name of each test to the cells of its table row.
    """
    app_start_keyword, template_keyword = (
        ("Serve Application", "Service Should Survive") if is_service else ("Submit Job", "Job Should Survive")
    )
    setup_steps = [
        ("Bring The Lab Up",),
        *(("Configure", key, str(value)) for key, value in settings.items()),
        ("Save The Configuration",),
        *(("Start Dependency", *map(escape_robot_cell, cells)) for cells in dependencies),
        (app_start_keyword, escape_robot_cell(application).replace("=", "\\=")),
        *(("...", f"{name}={escape_robot_cell(value)}") for name, value in app_start_arguments.items() if value),
    ]
    lines = [
        "*** Settings ***",
        "Documentation     The application runs without faults, and then under each fault of the table.",
        f"Metadata          {APPLICATION_NAME_METADATA_KEY}    {escape_robot_cell(application)}",
        "",
        "Resource          SageLibrary/cluster.resource",
        "",
        "Suite Setup       Start The Application",
        "Suite Teardown    Tear Down The Lab",
        "Test Teardown     Heal Every Fault",
        f"Test Template     {template or template_keyword}",
        "",
        "Test Tags         destructive",
        "\n",
        "*** Variables ***",
        f"${{WORKER COUNT}}     {workers}",
        "${CONFIGURATION}    documented",
        "\n",
        "*** Test Cases ***",
        "# LASTING    SHOULD" if template else "# FAULT    TARGET    LASTING    SHOULD",
        *(ROBOT_CELL_SEPARATOR.join([name, *cells]) for name, cells in cells_by_test_name.items()),
        "\n",
        "*** Keywords ***",
        "Start The Application",
        "    [Documentation]    It has to work without faults first.",
        *(ROBOT_CELL_SEPARATOR + ROBOT_CELL_SEPARATOR.join(step) for step in setup_steps),
    ]
    return "\n".join(lines) + "\n"
