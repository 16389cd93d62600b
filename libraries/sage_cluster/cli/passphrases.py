"""Prompts for the passphrases of SSH keys before any connection is opened.

If the prompt came during a login, the login could time out while the user types.
"""

from __future__ import annotations

import sys
from contextlib import closing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from sage_cluster.errors import PassphraseWantedError, SageError

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

    from sage_cluster.cli.call import CliInvocation

MAX_PASSPHRASE_ATTEMPTS = 3


def ask_for_passphrases(call: CliInvocation, only: Collection[str] = ()) -> None:
    """Prompt for the passphrase of each SSH key that needs one. Do nothing if stdin is not a terminal.

    ``only`` names the nodes whose keys are needed beside the head's; the default is all.
    Key errors other than a missing passphrase are ignored here. The SSH login reports them later.
    """
    if not sys.stdin.isatty():
        return
    from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
    from sage_cluster.ssh.client_config import resolve_route
    from sage_cluster.ssh.identities import LoginKeys
    from sage_cluster.ssh.pool import map_in_parallel
    from sage_cluster.ssh.target import apply_target_overrides

    config = call.config_manager.load()
    settings = config.ssh
    checked_key_settings = set()
    nodes = (get_head_node(config), *get_worker_nodes(config))
    routes = map_in_parallel(
        [node for node in nodes if not only or node.name in only or node.role == "head"],
        lambda node: resolve_route(node.target.host, node.target.port, apply_target_overrides(node.target, settings)),
        settings.max_connections,
    )
    for node, connection_settings in routes:
        if isinstance(connection_settings, SageError):
            continue
        with suppress(SageError):
            key_only_settings = replace(
                connection_settings, host="", port=0, user="", known_hosts=(), host_key_alias="", proxy_command=""
            )
            if key_only_settings in checked_key_settings:
                continue
            checked_key_settings.add(key_only_settings)
            with closing(LoginKeys(key_only_settings, node.name, settings.connect_timeout)) as login_keys:
                try:
                    next(login_keys.iter_keys())
                except PassphraseWantedError as error:
                    _prompt_for_passphrase(error.path)


def _prompt_for_passphrase(path: Path) -> None:
    from sage_cluster.ssh.key_file import decrypt_key_file

    for _ in range(MAX_PASSPHRASE_ATTEMPTS):
        passphrase = click.prompt(f"Passphrase of {path}", hide_input=True, err=True)
        try:
            decrypt_key_file(path, passphrase)
        except ValueError:
            click.echo("Wrong passphrase.", err=True)
        else:
            return
