"""The adapter's command line. ``resources/managers/sage.yaml`` shows its use."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from sage_cluster import ConfigManager
from sage_harness.managers.sage.coverage_report import write_coverage_report
from sage_harness.managers.sage.head import Head
from sage_harness.managers.sage.source import AdapterError, describe_source, fetch

BUNDLE = Path("bundle")


@click.command(context_settings={"allow_interspersed_args": False})
@click.option("--config", type=Path, help="The lab's configuration.")
@click.option("--results", type=Path, default=Path(), help="The directory for the coverage.")
@click.option("--workers", default="", help="The workers for SAGE's file, with commas.")
@click.argument("action")
@click.argument("arguments", nargs=-1)
def main(config: Path, results: Path, workers: str, action: str, arguments: tuple[str, ...]) -> None:
    """Identify or fetch SAGE, report its coverage, or have the head run one of the actions of `on_head`."""
    try:
        if action == "identify":
            click.echo(describe_source(Path()))
        elif action == "fetch":
            fetch(Path(arguments[0]), BUNDLE)
        elif action == "coverage":
            click.echo(write_coverage_report(BUNDLE, results / "coverage"))
        else:
            new_nodes = arguments[2:] if arguments[:1] == ("scale",) else arguments[:1] if action == "run" else ()
            head = Head(ConfigManager(config).load(), BUNDLE, results / "coverage")
            sys.exit(head.call(action, arguments, [*filter(None, workers.split(","))], new_nodes))
    except AdapterError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
