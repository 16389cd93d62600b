"""`sage-test`: run suites with progress and reruns, plan runs, and inspect finished ones."""

from __future__ import annotations

import click

from sage_cli import CommandLine
from sage_results.report.__main__ import main as verdict
from sage_test.running.cli.compare import bisect, compare, defects, investigate, negative_control, vary
from sage_test.running.cli.init import init
from sage_test.running.cli.plan import check, plan
from sage_test.running.cli.run import explore, merge, rerun, run
from sage_test.running.cli.try_application import try_job


@click.group("sage-test", cls=CommandLine)
def main() -> None:
    """Check, run and plan suites, rerun what failed, judge a finished run. Plain `robot` runs suites as well."""


main.add_command(verdict, "verdict")
for command in (
    init,
    run,
    rerun,
    merge,
    try_job,
    explore,
    check,
    plan,
    compare,
    bisect,
    vary,
    investigate,
    defects,
    negative_control,
):
    main.add_command(command)
