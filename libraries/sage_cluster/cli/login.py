"""The `sage-cluster ssh` command, which opens a shell or runs a command on a node using the configured SSH settings."""

from __future__ import annotations

import os
import shlex
import sys
from base64 import b64encode
from contextlib import closing, suppress
from typing import TYPE_CHECKING

import click

from sage_cli.remote import PASSTHROUGH_CONTEXT_SETTINGS, build_remote_command
from sage_cluster.cli.call import CliInvocation, complete_node_name

if TYPE_CHECKING:
    from sage_cluster.config.schema import SshConfig
    from sage_cluster.nodes.spec import RayNode
    from sage_cluster.on_node.protocol import LoginSpec
    from sage_cluster.ssh.target import Target

COMMAND_NOT_FOUND_EXIT_STATUS = 127
LOAD_RAY_ENV_SCRIPT = 'eval "$(request=$1; shift; echo "$request" | base64 -d | "$@" 3>&1 >/dev/null 2>&1)"; '
"""Shell code that loads Ray's environment variables by running `export_environ`.

Failures are ignored, so that the user can still log in to a node whose Python or Ray is broken.
"""
LOCATING_KEYS = (
    *("role", "name", "cluster", "needs_mark", "temp_dir", "sage_home"),
    *("environment", "ray_command", "python_path", "conda_env", "answer_timeout"),
)
"""The settings that find Ray on a node. Only these are in the command line, since standard input is the user's."""
RUN_COMMAND_SCRIPT = 'SHLVL=1 exec "${SHELL:-sh}" -c "$0"'
"""Shell code that runs the user's command.

Setting SHLVL stops bash from rereading ~/.bashrc, which could put a different Python first on PATH.
"""
LOGIN_SHELL_SCRIPT = 'case $SHELL in *csh) exec "$SHELL" -l;; esac; sage_ray_path=$PATH exec "${SHELL:-sh}" -l -c "$0"'
RESTORE_RAY_PATH_SCRIPT = """exec sh -c 'PATH=$sage_ray_path:$PATH; unset sage_ray_path; exec "${SHELL:-sh}"'"""
"""Shell code that restores Ray's PATH after login. On Debian, /etc/profile overwrites PATH."""


def get_user_and_known_hosts(target: Target, settings: SshConfig) -> tuple[str, str]:
    """Return the configured SSH user name and the path of the known hosts file.

    A value that is not configured is returned as "", so that the `ssh` command reads it from ~/.ssh/config. The
    built-in SSH client of sage-cluster does the same.
    """
    explicitly_set_fields = settings.model_fields_set
    user = target.user or (settings.user if "user" in explicitly_set_fields else "")
    return user, settings.known_hosts if "known_hosts" in explicitly_set_fields else ""


def quote_ssh_value(value: str) -> str:
    """Quote a value for ssh_config(5) if it contains a space."""
    return f'"{value}"' if " " in value else value


@click.command(context_settings=PASSTHROUGH_CONTEXT_SETTINGS)
@click.argument("node", default="head", shell_complete=complete_node_name)
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@click.pass_obj
def ssh(call: CliInvocation, node: str, command: tuple[str, ...]) -> None:
    """Log in to a node, or run a command on it.

    Uses the configured user, key and known hosts. NODE defaults to the head. The command gets the environment of
    the node's Ray, with the cluster's address and token. Exits with the command's status, or 255 if the node is
    unreachable.

    \b
    Examples:
      sage-cluster ssh worker-1
      sage-cluster ssh worker-1 ray status
      sage-cluster ssh head 'ps aux | grep raylet'
    """
    from sage_cluster.config.workers import DEFAULT_SSH_PORT
    from sage_cluster.ssh.client_config import SYSTEM_KNOWN_HOSTS_FILES, resolve_route
    from sage_cluster.ssh.target import apply_target_overrides

    target, settings = call.get_node(node).target, call.config_manager.load().ssh
    user, known_hosts = get_user_and_known_hosts(target, settings)
    key_path = target.key_path or settings.key_path
    route = resolve_route(target.host, target.port, apply_target_overrides(target, settings))
    user_files = (str(path) for path in route.known_hosts if path not in SYSTEM_KNOWN_HOSTS_FILES)
    options = {
        "User": user,
        "IdentityFile": key_path,
        "IdentitiesOnly": "yes" if key_path else "",  # trying the agent's other keys could exceed sshd's MaxAuthTries
        "Port": "" if target.port == DEFAULT_SSH_PORT else str(target.port),
        "StrictHostKeyChecking": "accept-new" if route.accepts_new_host_key else "yes",
        "ConnectTimeout": str(max(1, int(route.connect_timeout))),
        "RemoteCommand": "none" if "remotecommand" in route.enabled_options else "",
    }
    ssh_arguments = [
        flag for name, value in options.items() if value for flag in ("-o", f"{name}={quote_ssh_value(value)}")
    ]
    ssh_arguments += ["-o", f"UserKnownHostsFile={' '.join(map(quote_ssh_value, user_files))}"] if known_hosts else []
    remote_command = build_remote_command(command)
    ssh_arguments += [] if remote_command or not sys.stdin.isatty() else ["-t"]
    remote_command = [
        _wrap_in_ray_environment(call.get_node(node), remote_command, _send_settings(call, call.get_node(node)))
    ]
    sys.stdout.flush()
    try:
        os.execvp("ssh", ["ssh", *ssh_arguments, "--", target.host, *remote_command])  # noqa: S606 - avoids a shell on purpose
    except FileNotFoundError:
        click.echo("ssh: command not found; install openssh-client", err=True)
        sys.exit(COMMAND_NOT_FOUND_EXIT_STATUS)


def _send_settings(call: CliInvocation, node: RayNode) -> str:
    """Leave the node's settings in a private file there if it has ``setup_commands``, and return the file's name."""
    if not node.spec["setup_commands"]:
        return ""
    from sage_cluster.context import ClusterContext
    from sage_cluster.errors import SageError
    from sage_cluster.nodes.answers import new_nonce
    from sage_cluster.on_node.session.shell_environ import store_login_settings

    spec: LoginSpec = {**node.spec, "env": {}, "settings_file": f"login-{new_nonce()}.json"}
    # The user must be able to log in to a broken node, and `ssh` reports an unreachable one.
    with closing(ClusterContext.of(call.config_manager)) as context, suppress(SageError):
        context.nodes.call(node, store_login_settings, spec, spec["answer_timeout"])
    return spec["settings_file"]


def _wrap_in_ray_environment(node: RayNode, remote_command: list[str], settings_file: str) -> str:
    """Return a command line that runs a command, or a login shell, with Ray's environment variables.

    The wrapper always uses sh, because the syntax for setting variables differs between shells.
    """
    from sage_cluster.nodes.container import build_container_command
    from sage_cluster.nodes.program import build_command_line, encode_request
    from sage_cluster.on_node.session.authentication import AUTH_DISABLED_ENVIRON
    from sage_cluster.on_node.session.shell_environ import export_environ

    env_assignments = (
        [] if node.auth_token_path else [f"{name}={value}" for name, value in AUTH_DISABLED_ENVIRON.items()]
    )
    script_and_args = (
        [LOAD_RAY_ENV_SCRIPT + RUN_COMMAND_SCRIPT, *remote_command]
        if remote_command
        else [LOAD_RAY_ENV_SCRIPT + LOGIN_SHELL_SCRIPT, RESTORE_RAY_PATH_SCRIPT]
    )
    # The whole wrapper runs in the container, not just the function.
    prefix = build_container_command(node.spec, "login") if "container" in node.spec else []
    spec = {key: value for key, value in node.spec.items() if key in LOCATING_KEYS}
    request = encode_request(export_environ, {**spec, "setup_commands": [], "settings_file": settings_file})
    export_environ_argv = build_command_line(node.spec["pythons"], export_environ, spec, "")
    return shlex.join(
        [
            *prefix,
            "env",
            *env_assignments,
            "sh",
            "-c",
            *script_and_args,
            b64encode(request.encode()).decode(),
            *export_environ_argv,
        ]
    )
