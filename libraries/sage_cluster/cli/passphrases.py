"""Prompts for the passphrases of keys before a command connects: every login has a deadline."""

from __future__ import annotations

import sys
from contextlib import closing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from sage_cluster.errors import PassphraseWantedError, SageError

if TYPE_CHECKING:
    from pathlib import Path

    from sage_cluster.cli.call import Call

TRIES = 3


def ask_for_passphrases(call: Call) -> None:
    """At a terminal, prompt for each passphrase that a login needs.

    Any other problem with a key is reported by the login itself.
    """
    if not sys.stdin.isatty():
        return
    from sage_cluster.nodes.spec import head_node, worker_nodes
    from sage_cluster.ssh.client_config import route_to
    from sage_cluster.ssh.identities import Identities
    from sage_cluster.ssh.target import settings_for

    config = call.config.load()
    settings = config.ssh
    seen = set()
    for node in (head_node(config), *worker_nodes(config)):
        with suppress(SageError):
            route = route_to(node.target.host, node.target.port, settings_for(node.target, settings))
            keys = replace(route, host="", port=0, user="", known_hosts=(), known_as="", proxy="")
            if keys in seen:
                continue
            seen.add(keys)
            with closing(Identities(keys, node.name, settings.connect_timeout)) as identities:
                try:
                    next(identities.each())
                except PassphraseWantedError as wanted:
                    _prompt(wanted.path)


def _prompt(path: Path) -> None:
    from sage_cluster.ssh.key_file import open_with

    for _ in range(TRIES):
        passphrase = click.prompt(f"Passphrase of {path}", hide_input=True, err=True)
        try:
            open_with(path, passphrase)
        except ValueError:
            click.echo("Wrong passphrase.", err=True)
        else:
            return
