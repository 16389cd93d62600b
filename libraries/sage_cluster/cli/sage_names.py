"""Hidden aliases that keep the command and option names of the original SAGE tool working."""

from __future__ import annotations

import copy
from dataclasses import replace
from pathlib import Path
from typing import cast

import click

from sage_cli import VERSION, print_json
from sage_cluster.cli.call import CliInvocation
from sage_cluster.cli.logs import logs

COMMAND_ALIASES = {
    "exec": "ssh",
    "config create": "config init",
    "config show": "config list",
    "worker deploy": "deploy",
    "worker logs": "logs",
}
"""Maps each of SAGE's command names to ours."""
addresses_argument = click.argument("addresses", nargs=-1, required=True, metavar="HOST[:PORT]...")


def register_sage_names(root_group: click.Group) -> None:
    """Register SAGE's command and option names as hidden aliases."""
    _add_sage_options(root_group)
    for sage_name, current_name in COMMAND_ALIASES.items():
        alias = copy.copy(_find_command(root_group, current_name))
        alias.hidden = True
        group_path, _, alias_name = sage_name.rpartition(" ")
        cast(click.Group, _find_command(root_group, group_path)).add_command(alias, alias_name)
    for group_name, commands in {
        "": (_print_version,),
        "head": (_print_head_logs, _print_version),
        "worker": (_make_scale_alias("add"), _make_scale_alias("remove"), _print_worker_config, _print_version),
        "config": (_add_workers_to_config, _remove_workers_from_config),
    }.items():
        for command in commands:
            cast(click.Group, _find_command(root_group, group_name)).add_command(command)


def _add_sage_options(root_group: click.Group) -> None:
    for start_command, restart_command in {"start": "restart", "head start": "head restart"}.items():
        advice = f"running nodes are left alone; to restart them, run 'sage-cluster {restart_command}'"
        _find_command(root_group, start_command).params.append(_make_ignored_option(["--force", "-f"], advice))
    _find_command(root_group, "start").params += [
        _make_ignored_option(["--skip-ssh-check"], "there is no separate SSH check"),
        _make_ignored_option(["--ssh-password", "-p"], "set up key login with 'sage-cluster setup-ssh'", is_flag=False),
    ]
    for name in ("init", "list", "set"):
        option = click.Option(
            ["--config", "-c"],
            type=click.Path(path_type=Path),
            hidden=True,
            expose_value=False,
            callback=_store_config_path,
            help="Configuration file.",
        )
        _find_command(root_group, f"config {name}").params.append(option)


def _make_ignored_option(names: list[str], advice: str, *, is_flag: bool = True) -> click.Option:
    """Create a hidden option that has no effect except to print a warning. The option's value is never printed."""

    def warn_ignored(context: click.Context, _: click.Parameter, value: object) -> None:
        if value and not context.resilient_parsing:
            click.echo(f"warning: {names[0]} is ignored: {advice}", err=True)

    return click.Option(names, is_flag=is_flag, hidden=True, expose_value=False, callback=warn_ignored, help="Ignored.")


def _store_config_path(context: click.Context, _: click.Parameter, path: Path | None) -> None:
    if path and context.obj:
        context.obj = replace(context.obj, path=path)


def _find_command(root_group: click.Group, command_path: str) -> click.Command:
    command: click.Command = root_group
    for name in command_path.split():
        command = cast(click.Group, command).commands[name]
    return command


@click.command("version", hidden=True)
def _print_version() -> None:
    """Alias of `sage-cluster --version`."""
    click.echo(f"sage-cluster, version {VERSION}")


@click.command("config", hidden=True)
@click.pass_obj
def _print_worker_config(call: CliInvocation) -> None:
    """Alias of `sage-cluster config get worker`."""
    print_json(call.config_manager.get_worker_config())


def _make_scale_alias(action: str) -> click.Command:
    @click.command(action, hidden=True, help=f"Alias of `sage-cluster scale {action}`.")
    @addresses_argument
    @click.pass_context
    def command(context: click.Context, addresses: tuple[str, ...]) -> None:
        scale_command = _find_command(cast(click.Group, context.find_root().command), "scale")
        context.invoke(scale_command, action=action, addresses=addresses)

    return command


@click.command("logs", hidden=True)
@click.option("--log", help="Name of the log file.")
@click.option("--lines", "-n", type=click.IntRange(min=1), default=100, help="Number of lines to show.")
@click.option("--follow", "-f", is_flag=True, help="Follow the log as it grows.")
@click.pass_context
def _print_head_logs(context: click.Context, log: str | None, lines: int, follow: bool) -> None:
    """Alias of `sage-cluster logs head`."""
    context.invoke(logs, nodes=("head",), log=log, lines=lines, follow=follow)


@click.command("add-worker", hidden=True)
@addresses_argument
@click.pass_obj
def _add_workers_to_config(call: CliInvocation, addresses: tuple[str, ...]) -> None:
    """Add workers to the configuration file; `sage-cluster start` starts them."""
    from sage_cluster.config.workers import parse_worker

    for address in addresses:
        worker = parse_worker(address)
        was_added = call.config_manager.add_worker_ssh_host(
            worker.host, worker.port, name=worker.name, user=worker.user
        )
        click.echo(f"{worker}: {'added; sage-cluster start starts it' if was_added else 'is there already'}")


@click.command("remove-worker", hidden=True)
@addresses_argument
@click.pass_obj
def _remove_workers_from_config(call: CliInvocation, addresses: tuple[str, ...]) -> None:
    """Remove workers from the configuration file; `sage-cluster scale remove` drains and stops them first."""
    from sage_cluster.config.workers import parse_worker

    for address in addresses:
        worker = parse_worker(address)
        was_removed = call.config_manager.remove_worker_ssh_host(worker.host, worker.port, name=worker.name)
        click.echo(f"{worker}: {'removed from the file' if was_removed else 'is not in the file'}")
