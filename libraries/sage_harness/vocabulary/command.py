"""Checks a ``sage-cluster`` command line without running it."""

from __future__ import annotations

from collections.abc import Sequence

import click

from sage_cluster.cli import main
from sage_harness.vocabulary.choices import format_suggestion


def check_command(words: Sequence[str], command: click.Command = main, path: str = "sage-cluster") -> None:
    """Raise ValueError for an unknown subcommand or option, or a surplus argument. Values are not checked."""
    context = click.Context(command, **command.context_settings)
    try:
        options, rest, _ = command.make_parser(context).parse_args(list(words))
    except click.UsageError as error:
        raise ValueError(f"{path}: {error.format_message()}") from error
    if not rest or options.get("help") is True:
        return
    if isinstance(command, click.Group):
        if not (subcommand := command.get_command(context, rest[0])):
            hint = format_suggestion(rest[0], command.list_commands(context), keep_separators=True)
            raise ValueError(f"unknown command '{rest[0]}'{hint} '{path} --help' lists all")
        check_command(rest[1:], subcommand, f"{path} {rest[0]}")
    elif not context.allow_extra_args:
        raise ValueError(f"'{path}' takes no argument '{rest[0]}'; remove it, or put two spaces before it")
