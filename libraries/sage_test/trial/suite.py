"""Generate the Robot suite that `sage-test try` runs. The suite is plain text that a user can keep and edit."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sage_harness.gaps import make_gap_tag
from sage_harness.vocabulary.cell import escape_robot_cell
from sage_results.recording.findings import APPLICATION_NAME_METADATA_KEY, DIFFERENCES_METADATA_KEY
from sage_test.trial.cluster import TrialCluster

ROBOT_CELL_SEPARATOR = "    "


def render_trial_suite(
    application: str,
    app_start_arguments: Mapping[str, str],
    cells_by_test_name: Mapping[str, Sequence[str]],
    *,
    is_service: bool,
    cluster: TrialCluster,
    dependencies: Sequence[Sequence[str]],
    template: str = "",
    optional_faults: Sequence[str] = (),
) -> str:
    """Return the text of a Robot suite that starts an application and tests it under faults.

    ``app_start_arguments`` are passed by name to the Robot keyword that starts the application. ``cells_by_test_name``
    maps the name of each test to the cells of its table row. ``optional_faults`` are skipped if the lab lacks them.
    """
    app_start_keyword, template_keyword = (
        ("Serve Application", "Service Should Survive") if is_service else ("Submit Job", "Job Should Survive")
    )
    setup_steps = [
        ("Bring The Lab Up",),
        *(("Configure", key, value) for key, value in cluster.settings.items()),
        ("Save The Configuration",),
        *(("Start Dependency", *map(escape_robot_cell, cells)) for cells in dependencies),
        (app_start_keyword, escape_robot_cell(application).replace("=", "\\=")),
        *(("...", f"{name}={escape_robot_cell(value)}") for name, value in app_start_arguments.items() if value),
    ]
    lines = [
        "*** Settings ***",
        "Documentation     The application runs without faults, and then under each fault of the table.",
        f"Metadata          {APPLICATION_NAME_METADATA_KEY}    {escape_robot_cell(application)}",
        *[f"Metadata          {DIFFERENCES_METADATA_KEY}"] * bool(cluster.differences),
        *(f"...               {escape_robot_cell(difference)}" for difference in cluster.differences),
        "",
        "Resource          SageLibrary/cluster.resource",
        "",
        "Suite Setup       Start The Application",
        "Suite Teardown    Tear Down The Lab",
        "Test Teardown     Heal Every Fault",
        f"Test Template     {template or template_keyword}",
        "",
        "Test Tags    destructive" if optional_faults else "Test Tags         destructive",  # as robocop formats them
        *(f"...          {make_gap_tag(fault)}" for fault in optional_faults),
        "\n",
        "*** Variables ***",
        f"${{WORKER COUNT}}     {cluster.workers}",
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
