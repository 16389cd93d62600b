"""The `sage-test init` command, which creates a new test project."""

from __future__ import annotations

from pathlib import Path

import click


@click.command("init")
@click.argument("directory", type=click.Path(path_type=Path, file_okay=False), default=Path())
def init(directory: Path) -> None:
    """Create a test project with example suites.

    Writes two suites, a topology, a Vagrantfile, a CI workflow and editor settings to DIRECTORY (default: the current
    one). Existing files are kept. The suites use the keywords of the installed package.

    \b
    Examples:
      sage-test init
      sage-test init cluster-tests
    """
    from sage_test.project import write_missing_project_files

    was_created_by_path = write_missing_project_files(directory)
    for name, was_created in was_created_by_path.items():
        click.echo(f"{'wrote' if was_created else 'kept '}  {directory / name}")
    if not was_created_by_path[".gitignore"]:
        click.echo("make sure that your .gitignore lists results/ and .vagrant/")
    click.echo(f"next, in {directory.resolve()}: sage-lab doctor, then sage-test run robot/lifecycle.robot")
