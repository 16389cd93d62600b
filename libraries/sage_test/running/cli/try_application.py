"""`sage-test try`: a user's application under faults, without a suite."""

from __future__ import annotations

import re
import shlex
import sys
from pathlib import Path

import click

from sage_test.running.cli.options import outputdir, whole_number

SUITE = "try.robot"
FOR_JOBS, FOR_SERVICES = ("results",), ("ask", "body", "field", "rate")


@click.command("try")
@click.argument("job", nargs=-1, required=True, metavar="APPLICATION")
@click.option("--working-dir", default="", metavar="DIRECTORY", help="Directory to upload.  [default: only the script]")
@click.option("--requirements", "-r", multiple=True, metavar="FILE", help="A requirements file, or a package.")
@click.option("--env", multiple=True, metavar="NAME=VALUE", help="Set an environment variable for the application.")
@click.option("--expect", default="", metavar="TEXT", help="Text that the output, or each response, must contain.")
@click.option("--status", type=int, help="Expected exit status or HTTP status.  [default: 0, or 200]")
@click.option("--results", multiple=True, metavar="PATTERN", help="Job: files to compare with the run without faults.")
@click.option("--ask", metavar="REQUEST", help="Service: the request to send.  [default: GET /]")
@click.option("--body", metavar="TEXT", help="Service: the body of the request.")
@click.option("--field", metavar="PATH", help="Service: the JSON field that --expect is compared with.")
@click.option("--rate", type=float, help="Service: requests per second.  [default: 10]")
@click.option(
    "--fault", "faults", multiple=True, metavar="NAME", help="Fault to inject instead of the default set (repeatable)."
)
@click.option(
    "--should",
    multiple=True,
    metavar="PROMISE",
    help="Promise to check under each fault, such as 'same output' or 'answer at least 99 %'.",
)
@whole_number("--workers", 2, "Number of workers.")
@click.option("--cpus", type=click.IntRange(min=1), help="Logical CPUs per worker.  [default: 1]")
@click.option("--save", type=click.Path(path_type=Path, dir_okay=False), help="Also write the suite to this new file.")
@outputdir("results/try")
def try_job(
    job: tuple[str, ...],
    requirements: tuple[str, ...],
    env: tuple[str, ...],
    results: tuple[str, ...],
    faults: tuple[str, ...],
    should: tuple[str, ...],
    workers: int,
    cpus: int | None,
    save: Path | None,
    outputdir: Path,
    **options: str | float | None,
) -> None:
    """Run your Ray application without faults, then once under each fault.

    APPLICATION is a script, a command line after `--`, a Ray Serve config file, or a Serve import path. Reports for
    each fault whether the application survived and, if not, which setting would help. A fault that hit none of its work
    is inconclusive. The exit status is that of `sage-test verdict`.

    \b
    Examples:
      sage-test try my_job.py --expect 'answer 42'
      sage-test try --working-dir . --requirements requirements.txt --fault 'power cut' -- python job.py --rows 500
      sage-test try serve.yaml --ask 'GET /price?item=3' --expect 42 --save robot/shop.robot
    """
    from sage_test.running.run import run
    from sage_test.running.trial_suite import rows_for, suite_text
    from SageLibrary.application.service import is_service_name

    is_service = len(job) == 1 and is_service_name(job[0])
    named = {name: "" if value is None else str(value) for name, value in options.items()}
    named |= {"requirements": ", ".join(requirements), "environment": shlex.join(env), "results": ", ".join(results)}
    if misplaced := [name for name in (FOR_JOBS if is_service else FOR_SERVICES) if named[name]]:
        raise click.UsageError(f"--{misplaced[0]} does not apply to a {'service' if is_service else 'job'}")
    if save and save.exists():
        raise click.UsageError(f"{save} exists already; name a new file for --save")
    try:
        rows = rows_for(faults, is_service=is_service)
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    application = job[0] if is_service else _command_line(job)
    text = suite_text(application, named, rows, should, is_service=is_service, workers=workers, cpus=cpus)
    _check(text)
    for file in filter(None, (outputdir / SUITE, save)):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")
    run(outputdir, [], [str(save or outputdir / SUITE)])
    _report(application, outputdir)


def _command_line(words: tuple[str, ...]) -> str:
    """The words for the shell on the head, which expands only $SHARED_DIR."""

    def quoted(word: str) -> str:
        return '"$SHARED_DIR"'.join(part and shlex.quote(part) for part in word.split("$SHARED_DIR")) or "''"

    return " ".join(map(quoted, words))


def _check(text: str) -> None:
    """Raise click.UsageError for what `sage-test check` would find, before any machine is made."""
    from tempfile import TemporaryDirectory

    from sage_test.running.plan import plan

    with TemporaryDirectory() as directory:
        Path(directory, SUITE).write_text(text, encoding="utf-8")
        problems = [line for test in plan([Path(directory, SUITE)], {}) for line in test.problem.splitlines()]
    if problems:
        raise click.UsageError("\n".join(dict.fromkeys(re.sub(rf"^.*{SUITE}:\d+: ", "", line) for line in problems)))


def _report(application: str, directory: Path) -> None:
    from sage_results.recording.rows import PLACE
    from sage_results.recording.verdict import STATUS, verdict_of
    from sage_results.report.page import FILE as PAGE
    from sage_test.running.run import ended_tests

    tests = ended_tests(directory)
    click.echo(f"\n{application}, fault by fault:")
    for test in tests:
        reason = re.sub(f"^{PLACE}", "", test.reason)
        click.echo(f"  {test.name.rpartition('.')[2]}: {test.outcome.value}, {reason}")
    click.echo(f"open: {(directory / PAGE).resolve()}")
    sys.exit(STATUS[verdict_of(test.outcome for test in tests)])
