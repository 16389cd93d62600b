"""The `completion` command, which prints a shell completion script."""

from __future__ import annotations

import click
from click.shell_completion import get_completion_class

HELP_TEMPLATE = """\
Print the shell completion script.

\b
Examples:
  eval "$({program} completion bash)"    # in ~/.bashrc
  eval "$({program} completion zsh)"     # in ~/.zshrc
  {program} completion fish > ~/.config/fish/completions/{program}.fish
"""


def make_completion_command(program: str) -> click.Command:
    """Create the `completion` subcommand. ``program`` is the command name to show in the help examples."""
    shell_argument = click.Argument(["shell"], type=click.Choice(["bash", "zsh", "fish"]))
    return click.Command(
        "completion",
        params=[shell_argument],
        callback=_print_completion_script,
        help=HELP_TEMPLATE.format(program=program),
    )


def _print_completion_script(shell: str) -> None:
    root_context = click.get_current_context().find_root()
    program_name = root_context.info_name or ""
    completion_class = get_completion_class(shell)
    if completion_class is None:
        raise click.UsageError(f"{shell} is not supported")
    click.echo(
        completion_class(
            root_context.command, {}, program_name, f"_{program_name.replace('-', '_').upper()}_COMPLETE"
        ).source()
    )
