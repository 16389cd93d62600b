"""The `sage-test` command, which plans and runs suites, reruns failed tests, and analyses finished runs."""

from __future__ import annotations

import click

import sage_cli.linux_only  # noqa: F401 - exits unless the platform is Linux
from sage_cli import CommandLine
from sage_cli.option_sections import SectionedCommand
from sage_test.running.cli.compare import bisect, compare, defects, investigate_failure, negative_control, vary
from sage_test.running.cli.init import init
from sage_test.running.cli.plan import check, plan
from sage_test.running.cli.run import explore, merge, rerun, run
from sage_test.running.cli.sign_off import verdict
from sage_test.running.cli.try_application import try_job

HELP_SECTIONS = {
    "Setup": ("init", "completion"),
    "Run": ("check", "plan", "run", "rerun", "try", "explore"),
    "Result": ("verdict", "merge", "compare"),
    "Diagnosis": ("investigate", "bisect", "vary"),
    "Test Quality": ("negative-control", "defects"),
}
APPLICATION_OPTION_SECTIONS = {
    "Application": ("--working-dir", "--requirements", "--mount", "--env", "--dependency", "--timeout"),
    "Check": ("--expect", "--status", "--field", "--results", "--read-back", "--should", "--check", "--check-during"),
    "Request": ("--ask", "--body", "--body-file", "--header", "--data", "--requests", "--rate"),
    "Upgrade": ("--upgrade", "--expect-upgraded"),
    "Fault": ("--fault", "--target", "--lasting", "--when", "--times", "--notice"),
    "Search": ("--minutes", "--seed"),
    "Cluster": ("--workers", "--cpus", "--gpus", "--memory", "--head-cpus", "--gcs-fault-tolerance", "--warm"),
    "Output": ("--details", "--save", "--outputdir"),
}
"""The headings in the help of `try` and `explore`."""


@click.group("sage-test", cls=CommandLine, sections=HELP_SECTIONS)
def main() -> None:
    """Run Robot Framework suites against a Ray cluster in a lab, and analyse the results.

    The suites also run with plain `robot`.

    \b
    Examples:
      sage-test try my_job.py                 run your Ray program under faults
      sage-test init                          write suites and a workflow for your project
      sage-test check robot                   find typos, without a lab
      sage-test run robot/lifecycle.robot     run a suite and write its report
    """


for command in (
    verdict,
    init,
    run,
    rerun,
    merge,
    SectionedCommand(try_job, APPLICATION_OPTION_SECTIONS),
    SectionedCommand(explore, APPLICATION_OPTION_SECTIONS),
    check,
    plan,
    compare,
    bisect,
    vary,
    investigate_failure,
    defects,
    negative_control,
):
    main.add_command(command)
