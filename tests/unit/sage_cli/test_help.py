"""`--help`: every command is listed under a task, and every command and option has a description."""

from __future__ import annotations

import re
from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from sage_cli import CommandLine
from sage_cli.command import UNLISTED_COMMANDS_HEADING
from sage_cli.option_sections import SectionedCommand
from sage_cluster.cli.main import main as sage_cluster
from sage_lab.cli.main import main as sage_lab
from sage_test.running.cli import APPLICATION_OPTION_SECTIONS
from sage_test.running.cli import main as sage_test

each_program = pytest.mark.parametrize("program", [sage_cluster, sage_lab, sage_test], ids=lambda program: program.name)


def subcommands(group: click.Group) -> dict[str, click.Command]:
    context = click.Context(group)
    return {name: command for name in group.list_commands(context) if (command := group.get_command(context, name))}


def walk(command: click.Command, path: str) -> Iterator[tuple[str, click.Command]]:
    yield path, command
    if isinstance(command, click.Group):
        for name, subcommand in subcommands(command).items():
            yield from walk(subcommand, f"{path} {name}")


def listed(program: click.Group) -> dict[str, list[str]]:
    """The names under each heading of the help's list of commands."""
    text = CliRunner().invoke(program, ["--help"]).stdout
    sections = re.findall(r"^(\w.*) Commands:\n((?:  .*\n)+)", text, re.MULTILINE)
    return {heading: re.findall(r"^  (\S+)", rows, re.MULTILINE) for heading, rows in sections}


@each_program
def test_every_command_is_in_exactly_one_section(program: CommandLine) -> None:
    visible = [name for name, command in subcommands(program).items() if not command.hidden]
    assert sorted(name for section in program.sections.values() for name in section) == sorted(visible)
    assert list(listed(program).items()) == [(task, list(names)) for task, names in program.sections.items()]


def test_a_command_without_a_section_is_still_listed() -> None:
    commands = [click.Command("start"), click.Command("extra"), click.Command("alias", hidden=True)]
    program = CommandLine("tool", commands, sections={"Run": ("start", "alias"), "Plug-in": ("missing",)})
    assert listed(program) == {"Run": ["start"], UNLISTED_COMMANDS_HEADING: ["completion", "extra"]}


@each_program
def test_every_command_and_option_has_help(program: CommandLine) -> None:
    commands = dict(walk(program, str(program.name)))
    assert not [path for path, command in commands.items() if not command.help]
    assert not [
        f"{path} {option.opts[0]}"
        for path, command in commands.items()
        for option in command.params
        if isinstance(option, click.Option) and not option.help
    ]


@each_program
def test_the_help_of_completion_names_its_program(program: CommandLine) -> None:
    assert f'eval "$({program.name} completion bash)"' in CliRunner().invoke(program, ["completion", "--help"]).stdout


@each_program
def test_the_top_level_help_has_examples(program: CommandLine) -> None:
    assert f"Examples:\n    {program.name} " in CliRunner().invoke(program, ["--help"]).stdout


def listed_options(command: click.Command, *words: str) -> dict[str, list[str]]:
    """The long names under each heading of the help's list of options."""
    text = CliRunner().invoke(command, [*words, "--help"]).stdout
    sections = re.findall(r"^(\w.*) Options:\n((?:  .*\n)+)", text, re.MULTILINE)
    return {heading: re.findall(r"^  (?:-\w, )?(--[\w-]+)", rows, re.MULTILINE) for heading, rows in sections}


def test_every_option_of_try_and_explore_is_in_a_section() -> None:
    helps = [listed_options(sage_test, name) for name in ("try", "explore")]
    assert [sections.pop("Other") for sections in helps] == [["--help"]] * 2, "extend APPLICATION_OPTION_SECTIONS"
    shown = {option for sections in helps for options in sections.values() for option in options}
    assert sorted(shown) == sorted(option for options in APPLICATION_OPTION_SECTIONS.values() for option in options)


def test_an_option_without_a_section_is_still_listed_and_works() -> None:
    options = [click.Option(["-s", "--size"]), click.Option(["--extra"]), click.Option(["--former"], hidden=True)]
    plain = click.Command("tool", params=options, callback=lambda extra, **_: click.echo(extra))
    command = SectionedCommand(plain, {"Cluster": ("--size", "--former"), "Search": ("--missing",)})
    assert listed_options(command) == {"Cluster": ["--size"], "Other": ["--extra", "--help"]}
    assert CliRunner().invoke(command, ["--extra", "value"]).stdout == "value\n"
