"""`sage-lab watch`."""

from __future__ import annotations

import click

from sage_lab.cli.options import name_option

PORT = 8300


@click.command("watch")
@name_option
@click.option("--port", type=click.IntRange(0, 65535), default=PORT, show_default=True, help="0 takes a free one.")
def watch(name: str | None, port: int) -> None:
    """Serve a live page of the lab on this machine's loopback, until Ctrl-C.

    Run suites in another terminal; the page shows nodes, cut links, faults, the current test and the events.

    \b
    Examples:
      sage-lab watch
      sage-lab watch --name lab-3fa2c1 --port 0
    """
    from sage_lab.lab import Lab
    from sage_test.live.server import serve

    serve(Lab.attach(name), port)
