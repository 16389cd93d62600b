"""Print the reference of all commands as a page in Markdown, from their help.

Hidden commands and options, such as SAGE's names, are left out.
usage: python scripts/list_commands.py >docs/commands.md
"""

from __future__ import annotations

import inspect
import re
import sys
import textwrap
from collections.abc import Iterable, Iterator

import click

from sage_cli.option_sections import SectionedCommand
from sage_cluster.cli.main import main as sage_cluster
from sage_lab.cli.main import main as sage_lab
from sage_test.running.cli import main as sage_test

PAGE_INTRODUCTION = """\
# Command reference

`make docs` generates this page from the help of [`sage-cluster`](#sage-cluster), [`sage-lab`](#sage-lab) and
[`sage-test`](#sage-test). Every command also takes `-h` and `--help`."""
UNWRAPPED_MARKER = "\b\n"
"""The line with which click marks a paragraph that keeps its line breaks."""
CODE_OR_OPTION = re.compile(r"(`[^`]+`)|(?<![\w-])(--[a-z][\w-]*)|([*<\\])")


def _to_markdown(text: str) -> str:
    """Format the options in a help text as code, and escape the characters that Markdown would interpret."""
    return CODE_OR_OPTION.sub(lambda match: match[1] or (f"`{match[2]}`" if match[2] else f"\\{match[3]}"), text)


def _format_table(headings: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    lines = [" | ".join(" ".join(cell.split()).replace("|", "\\|") for cell in row) for row in (headings, *rows)]
    return "\n".join([f"| {lines[0]} |", "|---" * len(headings) + "|", *(f"| {line} |" for line in lines[1:])])


def _split_help(command: click.Command) -> list[str]:
    return inspect.cleandoc(command.help or "").split("\n\n")


def _format_paragraph(paragraph: str) -> str:
    if not paragraph.startswith(UNWRAPPED_MARKER):
        return _to_markdown(paragraph)
    lines = paragraph.removeprefix(UNWRAPPED_MARKER).removeprefix("Examples:\n")
    # An example's explanation follows a gap, and becomes a comment so that the line can be pasted into a shell.
    if paragraph.startswith(f"{UNWRAPPED_MARKER}Examples:"):
        commented = re.sub(r"(?<=\S)( {2,})(?=[^\s#])", r"\1# ", textwrap.dedent(lines))
        return f"Examples:\n\n```\n{commented}\n```"
    return f"```\n{textwrap.dedent(lines)}\n```"


def _format_options(context: click.Context) -> Iterator[str]:
    command = context.command
    options = [param for param in command.params if isinstance(param, click.Option)]
    groups = command.group_options(context) if isinstance(command, SectionedCommand) else {"Options": options}
    for heading, group in groups.items():
        records = filter(None, (option.get_help_record(context) for option in group if option in options))
        if rows := [(f"`{names}`", _to_markdown(meaning)) for names, meaning in records]:
            yield _format_table((heading.lower().removesuffix("s"), "meaning"), rows)


def _list_subcommands(context: click.Context) -> list[click.Context]:
    """Return a context for each visible subcommand, in the order of the help."""
    group = context.command
    if not isinstance(group, click.Group):
        return []
    names_in_sections = [name for names in getattr(group, "sections", {}).values() for name in names]
    return [
        click.Context(command, parent=context, info_name=name)
        for name in dict.fromkeys([*names_in_sections, *group.list_commands(context)])
        if (command := group.get_command(context, name)) and not command.hidden
    ]


def _get_title(context: click.Context) -> str:
    return f"{_get_title(context.parent)} {context.info_name}" if context.parent else str(context.info_name)


def _format_index_row(context: click.Context) -> tuple[str, str]:
    link = f"[`{context.info_name}`](#{_get_title(context).replace(' ', '-')})"
    return link, _to_markdown(_split_help(context.command)[0])


def _format_command(context: click.Context) -> Iterator[str]:
    title = _get_title(context)
    yield f"{'###' if context.parent else '##'} {title}"
    yield f"```text\n{title} {' '.join(context.command.collect_usage_pieces(context))}\n```"
    yield from map(_format_paragraph, _split_help(context.command))
    yield from _format_options(context)
    if subcommands := _list_subcommands(context):
        yield _format_table(("command", "purpose"), map(_format_index_row, subcommands))
    for subcommand in subcommands:
        yield from _format_command(subcommand)


def render_page() -> str:
    """Return the command reference as Markdown."""
    parts = [PAGE_INTRODUCTION]
    for program in (sage_cluster, sage_lab, sage_test):
        parts += _format_command(click.Context(program, info_name=program.name))
    return "\n\n".join(parts) + "\n"


if __name__ == "__main__":
    sys.stdout.write(render_page())
