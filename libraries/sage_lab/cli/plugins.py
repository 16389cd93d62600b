"""Commands that SageLibrary adds to ``sage-lab`` through entry points."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

import click

from sage_cli import DISTRIBUTION, CommandLine
from sage_lab.errors import LabError

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

GROUP = "sage_lab.commands"


class OpenCommandLine(CommandLine):
    """A command group that also loads commands from entry points, on demand."""

    failures: ClassVar[tuple[type[Exception], ...]] = (LabError,)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*super().list_commands(ctx), *_added()})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Return the named command, or None. Raises ClickException if it exists but cannot be loaded."""
        own = super().get_command(ctx, cmd_name)
        if own or not (added := _added().get(cmd_name)):
            return own
        try:
            command: click.Command = added.load()
        except ImportError as error:
            raise click.ClickException(
                f"{cmd_name}: {added.value} cannot be loaded: {error}; install sage-cluster-lab again"
            ) from error
        return command


def _added() -> dict[str, EntryPoint]:
    from importlib.metadata import distribution

    return {found.name: found for found in distribution(DISTRIBUTION).entry_points.select(group=GROUP)}
