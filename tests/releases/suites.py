"""Run a suite of the last release, unchanged, on today's code: ``python -m tests.releases.suites [SUITE]``, as root."""

from __future__ import annotations

import re
import subprocess
import tempfile
import time
from pathlib import Path

import click
from robot.running import TestSuite
from scripts.tiers.contents import SLICED_TAGS, SLICES
from scripts.tiers.steps import Status, Suites

from tests.releases import RELEASES
from tests.releases.checkout import PROJECT, is_in_history
from tests.releases.corrections import UPGRADE_STEPS_BY_RELEASE

LEFT_OUT_TAGS = ("slow", "machines", *SLICED_TAGS)
"""Suites that need full machines, or that take too long beside the rest of the slice."""


def find_last_release() -> str:
    """Return the commit of the newest recorded release in the changelog."""
    commits = re.findall(r"^## \S+, commit (\w+)", (PROJECT / "CHANGELOG.md").read_text("utf-8"), re.MULTILINE)
    return next(commit for commit in commits if commit in RELEASES)


def choose_suite(root: Path, day: int) -> str:
    """Return the name of the suite below ``root`` whose turn it is. The turn moves on with each round of the slices."""
    tests = TestSuite.from_file_system(root / "robot").all_tests
    names = sorted({test.source.stem for test in tests if not test.tags.match(LEFT_OUT_TAGS)})
    return names[day // len(SLICES) % len(names)]


def run_suite(release: str, root: Path, name: str, results: Path) -> bool:
    """Run a suite below ``root``, and return whether it passed, apart from the release's listed tests."""
    step = Suites("released-suite", path=f"robot/{name}.robot")
    output = step.result_file(results)
    output.unlink(missing_ok=True)
    status = subprocess.run(step.command(results), cwd=root, check=False).returncode
    if status not in {0, 1} or not output.exists():
        return False
    statuses, listed = step.read_statuses(output), UPGRADE_STEPS_BY_RELEASE.get(release, {})
    failed = [test for test, outcome in statuses.items() if outcome is Status.FAILED]
    for test in failed:
        if test in listed:
            click.echo(f"'{test}' fails as listed; its upgrade step says: {listed[test]}")
        else:
            click.echo(f"'{test}' no longer passes: fix the product, or list it in tests/releases/corrections.py")
    return Status.PASSED in statuses.values() and bool(status) == bool(failed) and set(failed) <= set(listed)


@click.command()
@click.argument("suite", default="")
def main(suite: str) -> None:
    """Run SUITE, such as lifecycle, as the last release had it. By default, the suites take turns."""
    release = find_last_release()
    if not is_in_history(release):
        raise click.ClickException(f"this clone lacks the commit {release}; run: git fetch --unshallow")
    # Not below results/: a deployment leaves out what git ignores.
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        root.chmod(0o755)
        archive = subprocess.check_output(["git", "archive", release], cwd=PROJECT)
        subprocess.run(["tar", "--extract", "--directory", root, "robot", "resources"], input=archive, check=True)
        name = suite or choose_suite(root, int(time.time() // 86400))
        click.echo(f"robot/{name}.robot of release {release}")
        if not run_suite(release, root, name, Path("results").absolute()):
            raise click.ClickException(f"robot/{name}.robot of release {release} did not pass")


if __name__ == "__main__":
    main()
