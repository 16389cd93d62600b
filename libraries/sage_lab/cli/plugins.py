"""Commands that SageLibrary adds to ``sage-lab`` through entry points."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, ClassVar

import click

from sage_cli import DISTRIBUTION, CommandLine
from sage_lab.errors import LabError

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

ENTRY_POINT_GROUP = "sage_lab.commands"


class PluginCommandGroup(CommandLine):
    """A command group that also loads commands from entry points, on demand."""

    failures: ClassVar[tuple[type[Exception], ...]] = (LabError,)

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the commands' names. An entry point that cannot be loaded is left out, so that the help works."""
        names = set(super().list_commands(ctx))
        for name in _find_plugin_commands():
            with suppress(click.ClickException):
                self.get_command(ctx, name)
                names.add(name)
        return sorted(names)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Return the named command, or None. Raises ClickException if it exists but cannot be loaded."""
        builtin_command = super().get_command(ctx, cmd_name)
        if builtin_command or not (plugin := _find_plugin_commands().get(cmd_name)):
            return builtin_command
        try:
            command: click.Command = plugin.load()
        except (ImportError, AttributeError) as error:
            raise click.ClickException(
                f"{cmd_name}: {plugin.value} cannot be loaded: {error}; install sage-cluster-lab again"
            ) from error
        return command


def _find_plugin_commands() -> dict[str, EntryPoint]:
    from importlib.metadata import distribution

    return {
        entry_point.name: entry_point
        for entry_point in distribution(DISTRIBUTION).entry_points.select(group=ENTRY_POINT_GROUP)
    }
