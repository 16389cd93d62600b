"""The `sage-cluster config` commands, which show and edit the configuration file."""

from __future__ import annotations

import re
from dataclasses import asdict
from itertools import count, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.shell_completion import CompletionItem

from sage_cli import json_option, print_json, print_table, wants_json
from sage_cli.command import Group
from sage_cluster.cli.call import CliInvocation, print_json_or_text
from sage_cluster.errors import ConfigError, ConfigNotFoundError

if TYPE_CHECKING:
    from sage_cluster.config_manager import ConfigManager

_MISSING_VALUE = object()
EMPTY_VALUES: tuple[object, ...] = (None, [], {})
"""Values that all mean "not set" in a configuration file. 0 and false are real values."""
INVALID_VALUE_PLACEHOLDER = "an invalid value"
KEYS_REQUIRING_RAY_RESTART = (
    *("cluster.keepalive", "cluster.image", "cluster.python_version", "cluster.ray_version"),
    *("head", "worker", "remote", "worker_groups", "workers_ssh_hosts", "ssh.workers"),
    *("cluster.auth", "cluster.auth_token_path", "recovery.keep_workers"),
)
"""Configuration keys whose changes take effect only when Ray restarts. Their subkeys are included."""

NO_WORKERS_SUMMARY_SUFFIX = "but it names no workers: add some with 'sage-cluster scale add HOST:PORT'"


def _complete_config_key(
    _context: click.Context, _parameter: click.Parameter, typed_prefix: str
) -> list[CompletionItem]:
    from sage_cluster.config.reference import get_default_settings

    return [CompletionItem(key) for key in get_default_settings() if key.startswith(typed_prefix)]


key_argument = click.argument("key", shell_complete=_complete_config_key)
no_auth_option = click.option("--no-auth", is_flag=True, help="No token: anyone who can reach Ray can run code.")

MIN_TYPO_SIMILARITY = 0.75
"""Minimum similarity, from 0 to 1, for a key to count as a misspelling of another."""


@click.group(cls=Group)
def config() -> None:
    """Create, check, read and edit the configuration file."""


@config.command("init")
@click.option("--force", "-f", is_flag=True, help="Replace an existing file, and keep it as a backup.")
@no_auth_option
@click.pass_obj
def config_init(call: CliInvocation, force: bool, no_auth: bool) -> None:
    """Create a commented configuration file.

    An existing file is replaced only with --force.
    """
    manager = call.config_manager
    if force and manager.path.is_file():
        existing_path = manager.path.resolve()
        candidate_backup_paths = (existing_path.with_name(f"{existing_path.name}.{number}.bak") for number in count(1))
        click.echo(
            f"backup: {existing_path.rename(next(path for path in candidate_backup_paths if not path.exists()))}"
        )
    click.echo(f"written: {manager.create_default_config(auth=not no_auth)}")


@config.command("import")
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--pool", default="", help="The SkyPilot node pool or Ansible group to import.")
@no_auth_option
@click.pass_obj
def config_import(call: CliInvocation, file: Path, pool: str, no_auth: bool) -> None:
    """Import a `ray up`, SkyPilot or SAGE configuration, or an Ansible inventory.

    Lists the settings that could not be converted.

    \b
    Examples:
      sage-cluster --config cluster.yaml config import ray.yaml
      sage-cluster --config cluster.yaml config import hosts.ini --pool gpu
    """
    manager = call.config_manager
    written_path = manager.import_config(file, pool=pool, auth=not no_auth)
    click.echo(f"written: {written_path}")
    for comment in takewhile(bool, written_path.read_text(encoding="utf-8").splitlines()[1:]):
        click.echo(comment.removeprefix("# "))
    _validate_and_print_summary(manager)


@config.command("check")
@click.option("--resolve", is_flag=True, help="Show the source of each setting and each node's SSH options.")
@json_option()
@click.pass_obj
def config_check(call: CliInvocation, resolve: bool) -> None:
    """Validate the file: list errors, warnings and the settings of each node."""
    _validate_and_print_summary(call.config_manager, show_sources=resolve)


@config.command("path")
@click.pass_obj
def config_path(call: CliInvocation) -> None:
    """Print the path of the configuration file."""
    click.echo(call.config_manager.path)


@config.command("reference")
def config_reference() -> None:
    """Print the reference of all keys as Markdown."""
    from sage_cluster.config.reference import render_reference

    click.echo(render_reference(), nl=False)


@config.command("get")
@key_argument
@json_option()
@click.pass_obj
def config_get(call: CliInvocation, key: str) -> None:
    """Print the value of a dotted key, such as head.head_port."""
    value = call.config_manager.get(key, _MISSING_VALUE)
    if value is _MISSING_VALUE:
        raise make_unknown_key_error(key)
    print_json_or_text(value, lambda: click.echo(_format_value(value)))


@config.command("set", context_settings={"ignore_unknown_options": True})  # a value may start with a hyphen
@key_argument
@click.argument("value")
@click.option("--force", is_flag=True, help="Allow a key that looks like a misspelling of a known one.")
@click.pass_obj
def config_set(call: CliInvocation, key: str, value: str, force: bool) -> None:
    """Set the value of a key.

    VALUE is parsed as YAML. Example: `sage-cluster config set head.head_port 6380`.
    """
    from sage_cluster.config.document import parse_value
    from sage_cluster.coordination.explicit_edits import track_explicit_edits

    if not force and not is_known_key(key) and is_probable_typo(key):
        raise make_unknown_key_error(key, "; --force writes it anyway")
    manager = call.config_manager
    old_value = _get_value_before_edit(manager, key)
    with track_explicit_edits(manager, key):
        manager.set(key, parse_value(key, value))
    _print_change(key, old_value, manager.get(key))


@config.command("unset")
@key_argument
@click.pass_obj
def config_unset(call: CliInvocation, key: str) -> None:
    """Remove a key from the file, so that its default applies."""
    from sage_cluster.coordination.explicit_edits import track_explicit_edits

    manager = call.config_manager
    old_value = _get_value_before_edit(manager, key)
    with track_explicit_edits(manager, key) as edited_keys:
        was_in_file = manager.unset(key)
    if not edited_keys and not was_in_file:
        raise ConfigError(f"{key} is not in the file", where=str(manager.path), fix="see 'sage-cluster config list'")
    _print_change(key, old_value, manager.get(key))


@config.command("list")
@json_option()
@click.pass_obj
def config_list(call: CliInvocation) -> None:
    """List every key with its effective value."""
    settings = _load_flat_settings(call.config_manager)
    rows = [(key, _format_value(value)) for key, value in settings.items()]
    print_json_or_text(settings, lambda: print_table(("KEY", "VALUE"), rows))


@config.command("diff")
@json_option()
@click.pass_obj
def config_diff(call: CliInvocation) -> None:
    """List the values that differ from the defaults."""
    from sage_cluster.config.exposure import get_default_token_path
    from sage_cluster.config.reference import get_default_settings

    default_values = get_default_settings()
    if call.config_manager.load().cluster.auth:
        default_values["cluster.auth_token_path"] = get_default_token_path(call.config_manager.path)
    settings = {
        key: value
        for key, value in _load_flat_settings(call.config_manager).items()
        if value != default_values.get(key) and not (value in EMPTY_VALUES and default_values.get(key) in EMPTY_VALUES)
    }
    rows = [
        (key, _format_value(_omit_empty_fields(value)), _format_value(default_values.get(key)))
        for key, value in settings.items()
    ]
    print_json_or_text(settings, lambda: print_table(("KEY", "VALUE", "DEFAULT"), rows))


@config.command("edit")
@click.pass_obj
def config_edit(call: CliInvocation) -> None:
    """Open the file in $EDITOR, and check it afterwards."""
    from sage_cluster.config.document import read_text

    manager = call.config_manager
    read_text(manager.path)  # the file must exist, but may be invalid
    click.edit(filename=str(manager.path))
    _validate_and_print_summary(manager)


def _validate_and_print_summary(manager: ConfigManager, *, show_sources: bool = False) -> None:
    from sage_cluster.cli.resolved import print_setting_sources, print_settings, resolve_nodes
    from sage_cluster.config.check import iter_setting_warnings
    from sage_cluster.config.exposure import format_open_ports_warning

    loaded_config = manager.validate()
    if loaded_config.work.has_apps_or_jobs:
        from sage_cluster.steps.declared_work import pack_declared_workloads

        pack_declared_workloads(manager)
    open_port_warnings = (
        [] if loaded_config.cluster.auth_token_path else [format_open_ports_warning(loaded_config, manager.path)]
    )
    for warning in (*iter_setting_warnings(loaded_config), *open_port_warnings):
        click.echo(f"{manager.path}: warning: {warning}", err=True)
    nodes = resolve_nodes(loaded_config, include_ssh_settings=show_sources)
    if wants_json():
        print_json([asdict(node) for node in nodes])
        return
    workers_summary = f"{len(loaded_config.workers)} workers" if loaded_config.workers else NO_WORKERS_SUMMARY_SUFFIX
    click.echo(f"{manager.path}: good, {workers_summary}")
    (print_setting_sources if show_sources else print_settings)(nodes)


def _load_flat_settings(manager: ConfigManager) -> dict[str, Any]:
    from sage_cluster.config.reference import flatten_config

    return flatten_config(manager.load())


def _omit_empty_fields(value: object) -> object:
    """Return a setting without the unset fields of its entries. A worker has about twenty of them."""
    if isinstance(value, dict):
        return {key: _omit_empty_fields(item) for key, item in value.items() if item not in (None, [], {})}
    return [*map(_omit_empty_fields, value)] if isinstance(value, list) else value


def _format_value(value: object) -> str:
    import json

    return value if isinstance(value, str) else json.dumps(value, default=str)


def is_known_key(key: str) -> bool:
    """Return whether a dotted key is a known setting, or the parent or child of a known setting."""
    from sage_cluster.config.migration import migrate_key
    from sage_cluster.config.reference import get_default_settings

    key = migrate_key(key)
    return any(
        f"{key}.".startswith(f"{known_key}.") or known_key.startswith(f"{key}.") for known_key in get_default_settings()
    )


def is_probable_typo(key: str) -> bool:
    """Return whether an unknown key is probably a typo rather than a custom key.

    A key counts as a typo if it is inside a built-in section, or if it resembles a known key.
    """
    import difflib

    from sage_cluster.config.reference import get_default_settings

    known_keys = get_default_settings()
    is_in_builtin_section = key.partition(".")[0] in {name.partition(".")[0] for name in known_keys}
    lacks_section_prefix = key in {name.rpartition(".")[2] for name in known_keys if "_" in name}
    return (
        is_in_builtin_section
        or lacks_section_prefix
        or bool(difflib.get_close_matches(key, known_keys, n=1, cutoff=MIN_TYPO_SIMILARITY))
    )


def make_unknown_key_error(key: str, extra_advice: str = "") -> ConfigError:
    """Build the error for an unknown key, suggesting the closest known key."""
    import difflib

    from sage_cluster.config.reference import get_default_settings

    similar_keys = difflib.get_close_matches(key, get_default_settings(), n=1)
    hint = f"perhaps it is {similar_keys[0]}" if similar_keys else "'sage-cluster config list' shows every key"
    return ConfigError(f"{key} is not a known key", fix=f"correct it: {hint}{extra_advice}")


def _get_value_before_edit(manager: ConfigManager, key: str) -> object:
    """Return the current value of a key that is about to be edited.

    If the configuration is invalid, return a placeholder. No error is raised, because the user may be making this edit
    to fix the file.
    """
    try:
        return manager.get(key)
    except ConfigNotFoundError:
        raise
    except ConfigError:
        return INVALID_VALUE_PLACEHOLDER


def _print_change(key: str, old_value: object, new_value: object) -> None:
    """Print a key's old and new values, and say when the change takes effect."""
    needs_restart = f"{key}.".startswith(tuple(f"{prefix}." for prefix in KEYS_REQUIRING_RAY_RESTART))
    takes_effect_text = "when Ray starts again" if needs_restart and "health_check" not in key else "from now on"
    if (key == "recovery.enabled" and new_value) or (key.partition(".")[0] == "work" and key != "work.timeout"):
        takes_effect_text = "from the next 'sage-cluster start' on"
    may_be_secret = re.search(
        r"\b(env|env_vars)\b",
        f"{key} {[value for value in (old_value, new_value) if isinstance(value, dict | list)]}",
    )
    change_summary = "changed" if may_be_secret else f"{_format_value(old_value)} -> {_format_value(new_value)}"
    click.echo(f"{key}: {change_summary}, {takes_effect_text}")
