"""`sage-cluster ssh`: a shell or a command on a node, as the managers reach it."""

from __future__ import annotations

import os
import shlex
import sys
from typing import TYPE_CHECKING

import click

from sage_cli.remote import PASS_ON, remote_line
from sage_cluster.cli.call import Call, node_names

if TYPE_CHECKING:
    from sage_cluster.config.schema import SshConfig
    from sage_cluster.ssh.target import Target

NO_SUCH_PROGRAM = 127


def user_and_known_hosts(target: Target, settings: SshConfig) -> tuple[str, str]:
    """The login name and the known hosts file that the configuration sets.

    Each is empty if it does not: ssh then goes by ~/.ssh/config, as the managers do.
    """
    explicit = settings.model_fields_set
    user = target.user or (settings.user if "user" in explicit else "")
    return user, settings.known_hosts if "known_hosts" in explicit else ""


def quoted(value: str) -> str:
    """A value as ssh_config(5) has it, where a space ends one without quotes."""
    return f'"{value}"' if " " in value else value


@click.command(context_settings=PASS_ON)
@click.argument("node", default="head", shell_complete=node_names)
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_obj
def ssh(call: Call, node: str, command: tuple[str, ...]) -> None:
    """Log in to a node, or run a command on it.

    Uses the configured user, key and known hosts. NODE defaults to the head. Ray commands on the node get the cluster's
    token and address, or RAY_AUTH_MODE=disabled if it has no token. Exits with the command's status, or 255 if the node
    is unreachable.

    \b
    Examples:
      sage-cluster ssh worker-1
      sage-cluster ssh worker-1 uptime
      sage-cluster ssh head 'ps aux | grep raylet'
    """
    from sage_cluster.config.workers import SSH_PORT

    target, settings = call.node(node).target, call.config.load().ssh
    user, known_hosts = user_and_known_hosts(target, settings)
    key = target.key_path or settings.key_path
    options = {
        "User": user,
        "IdentityFile": key,
        "IdentitiesOnly": "yes" if key else "",  # sshd hangs up after some of the agent's other keys (MaxAuthTries)
        "UserKnownHostsFile": known_hosts,
        "Port": "" if target.port == SSH_PORT else str(target.port),
        "StrictHostKeyChecking": "accept-new" if settings.host_keys == "accept-new" else "yes",
        "ConnectTimeout": str(max(1, int(settings.connect_timeout))),
    }
    flags = [word for name, value in options.items() if value for word in ("-o", f"{name}={quoted(value)}")]
    line = remote_line(command)
    if environ := _ray_environ(call, node):
        # By env and the user's own shell, since shells differ in how they set a variable.
        shell = ["sh", "-c", 'exec "${SHELL:-sh}" "$@"', "sh", *(["-c", *line] if line else ["-l"])]
        flags += [] if line or not sys.stdin.isatty() else ["-t"]
        line = [shlex.join(["env", *(f"{name}={value}" for name, value in environ.items()), *shell])]
    sys.stdout.flush()
    try:
        os.execvp("ssh", ["ssh", *flags, "--", target.host, *line])  # noqa: S606 - no shell is the point
    except FileNotFoundError:
        click.echo("ssh: command not found; install openssh-client", err=True)
        sys.exit(NO_SUCH_PROGRAM)


def _ray_environ(call: Call, name: str) -> dict[str, str]:
    """The variables for Ray's programs on a node. They name the token's file, not the token itself."""
    from contextlib import closing, suppress

    from sage_cluster.context import ClusterContext
    from sage_cluster.errors import SageError
    from sage_cluster.on_node.authentication import WITHOUT_TOKEN

    node = call.node(name)
    if not node.auth_token_path:
        return dict(WITHOUT_TOKEN)  # since Ray 2.61 they would ask for one
    with suppress(SageError), closing(ClusterContext.of(call.config)) as context:  # ssh itself reports that
        nodes = context.nodes
        if raylet := nodes.probe(node)["raylet"]:
            return {**nodes.client_environ(node), "RAY_ADDRESS": raylet["gcs_address"]}
    return {}
