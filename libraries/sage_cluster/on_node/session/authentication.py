"""Ray's token authentication. Every Ray client, including Ray's own processes, needs the cluster's token.

Reference: https://docs.ray.io/en/latest/ray-security/token-auth.html
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session import state_files
from sage_cluster.on_node.session.sessions import find_session_processes

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from sage_cluster.on_node.protocol import EnvironResponse, NodeSpec
    from sage_cluster.on_node.system.environment import RayEnvironment

TOKEN_FILE_NAME = "sage_cluster_auth_token"  # noqa: S105
AUTH_MODE_VARIABLE = "RAY_AUTH_MODE"
AUTH_DISABLED_ENVIRON = {AUTH_MODE_VARIABLE: "disabled"}
AUTH_PATH_CONFIG_KEY = "cluster.auth_token_path"
DRY_RUN_PLACEHOLDER = "none yet"
"""The placeholder that a dry run sends if the token file is missing. A real start would fetch or create a token."""
AUTH_BY_DEFAULT_MIN_VERSION = (2, 61)
"""The first Ray release whose programs expect a token by default."""


class TokenError(CannotError):
    """Ray's token authentication on this node does not match the configuration. The message says what to do."""


def receive_token() -> str:
    """Read the authentication token from standard input. Raises TokenError if no token arrives.

    The token is not passed as an argument, because every user of the machine can see command lines.
    """
    token = sys.stdin.readline().strip()
    if not token:
        raise TokenError(
            "the authentication token did not arrive: a login script here reads standard input; let it do so in "
            "interactive shells only"
        )
    return token


def get_token_if_supported(environment: RayEnvironment, temp_dir: str, token: str) -> str:
    """Return ``token``, or "" if the installed Ray is known not to support token authentication."""
    from sage_cluster.on_node.starting.versions import VersionMismatchError, get_unsupported_option_reason

    if not token or read_stored_token(temp_dir):
        return token
    try:
        return "" if get_unsupported_option_reason(environment, AUTH_MODE_VARIABLE) else token
    except VersionMismatchError:
        return token


def check_auth_environment(environment: RayEnvironment, environ: Mapping[str, str], token: str) -> None:
    """Check that this node's Ray installation and variables agree with the authentication settings.

    Raises TokenError if a token is given but Ray does not support tokens. Raises TokenError if ``environ`` enables
    token authentication but ``token`` is empty. Raises VersionMismatchError if the installation cannot be queried.
    """
    from sage_cluster.on_node.starting.versions import get_unsupported_option_reason

    if token and (unsupported_reason := get_unsupported_option_reason(environment, AUTH_MODE_VARIABLE)):
        raise TokenError(
            f"the cluster needs Ray's token authentication, which {unsupported_reason}; install Ray 2.52 or newer, "
            f"or let anyone who reaches Ray run code: set cluster.auth to false, and no {AUTH_PATH_CONFIG_KEY}"
        )
    if not token and environ.get(AUTH_MODE_VARIABLE, "").lower() == "token":
        raise TokenError(
            f"{AUTH_MODE_VARIABLE} is 'token' in this node's environment, but the configuration names no token, "
            "which all nodes have to share; run 'sage-cluster restart --auth'"
        )


def check_raylet_token(temp_dir: str, environ: Sequence[str], token: str) -> None:
    """Raise TokenError if the running raylet's authentication does not match ``token``.

    ``environ`` holds the raylet's environment variables. An empty ``token`` means that authentication should be off.
    """
    if (f"{AUTH_MODE_VARIABLE}=token" in environ) is not bool(token) or token != read_stored_token(temp_dir):
        raise TokenError(
            f"Ray runs here with another authentication than configured ({AUTH_PATH_CONFIG_KEY}); "
            "remove this controller's token file, so that the next command fetches the head's; or restart the cluster"
        )


def was_started_by_hand_with_token(
    environment: RayEnvironment, temp_dir: str, environ: Sequence[str], token: str
) -> bool:
    """Return whether the raylet whose variables are ``environ`` requires ``token``, although no start has saved one."""
    from sage_cluster.on_node.starting.versions import parse_major_minor, query_ray_versions
    from sage_cluster.on_node.system.processes import get_environ_value

    if not token or read_stored_token(temp_dir):
        return False
    # Ray looks in these places, in this order.
    path = get_environ_value(environ, "RAY_AUTH_TOKEN_PATH") or f"{get_environ_value(environ, 'HOME')}/.ray/auth_token"
    if (get_environ_value(environ, "RAY_AUTH_TOKEN") or _read_file_or_nothing(path)).strip() != token:
        return False
    if mode := get_environ_value(environ, AUTH_MODE_VARIABLE):
        return mode.lower() == "token"
    return parse_major_minor(query_ray_versions(environment)["ray"]) >= AUTH_BY_DEFAULT_MIN_VERSION


def store_token(temp_dir: str, token: str) -> None:
    """Save the authentication token in a file that only this user can read. An empty token removes the file.

    Both Ray and sage-cluster read the file. A symlink to it is created in ``temp_dir``, where users' scripts expect the
    token.
    """
    remove_token(temp_dir)
    if (
        token
        and (path := state_files.write_state_file(temp_dir, TOKEN_FILE_NAME, token)) != f"{temp_dir}/{TOKEN_FILE_NAME}"
    ):
        os.symlink(path, f"{temp_dir}/{TOKEN_FILE_NAME}")


def read_stored_token(temp_dir: str) -> str:
    """Return the authentication token that is saved on this node, or "" if there is none."""
    return _read_file_or_nothing(state_files.find_state_path(temp_dir, TOKEN_FILE_NAME))


def _read_file_or_nothing(path: str) -> str:
    try:
        with open(path, errors="replace") as file:
            return file.read()
    except OSError:
        return ""


def remove_token(temp_dir: str, *, keeps_link: bool = False) -> None:
    """Remove the token file if this user owns it. Call this when Ray no longer runs on the node.

    With ``keeps_link``, nothing in ``temp_dir`` is touched.
    """
    if not keeps_link:
        state_files.remove_state_file(temp_dir, TOKEN_FILE_NAME)
    with suppress(OSError):
        os.unlink(f"{state_files.get_state_directory(temp_dir)}/{TOKEN_FILE_NAME}")


def get_auth_environ(temp_dir: str) -> dict[str, str]:
    """Return the environment variables that configure Ray's token authentication on this node.

    If no token is saved, the variables disable authentication explicitly. Without that, the head could use a token that
    an earlier `ray.init()` left in `~/.ray`. The workers lack that token, so none of them could join.
    """
    if not read_stored_token(temp_dir):
        return dict(AUTH_DISABLED_ENVIRON)
    return {
        **build_token_environ(temp_dir),
        "RAY_AUTH_TOKEN_PATH": state_files.find_state_path(temp_dir, TOKEN_FILE_NAME),
    }


def get_driver_auth_hint(temp_dir: str, ray_version: str, *, is_default_token: bool = False) -> str:
    """Return the variables that `ray.init()` needs after a plain login to this node, or "" if it needs none.

    ``is_default_token`` says whether Ray's default file has the node's token. An unknown version counts as an old one.
    """
    import shlex

    from sage_cluster.on_node.starting.versions import parse_major_minor

    expects_token = parse_major_minor(ray_version) >= AUTH_BY_DEFAULT_MIN_VERSION
    if not read_stored_token(temp_dir):
        variables = [f"{AUTH_MODE_VARIABLE}=disabled"] if expects_token else []
    elif is_default_token:
        variables = [] if expects_token else [f"{AUTH_MODE_VARIABLE}=token"]
    else:
        path = shlex.quote(f"{temp_dir}/{TOKEN_FILE_NAME}")
        variables = [f"{AUTH_MODE_VARIABLE}=token", f"RAY_AUTH_TOKEN_PATH={path}"]
    return f"after plain ssh, Ray needs {' '.join(variables)}; 'sage-cluster ssh' sets that" if variables else ""


@runs_in("image")
def client_environ(spec: NodeSpec) -> EnvironResponse:
    """Return the environment variables that a Ray client on the head needs for token authentication.

    Raises TokenError if the head was stopped, because stopping it removes the token.
    """
    if not read_stored_token(spec["temp_dir"]) and not find_session_processes(spec["temp_dir"]):
        raise TokenError("the head was stopped, and its token removed; start the head")
    return {"variables": get_auth_environ(spec["temp_dir"])}


def build_token_environ(temp_dir: str) -> dict[str, str]:
    """Return the environment variables that make Ray authenticate with the token file in ``temp_dir``."""
    return {AUTH_MODE_VARIABLE: "token", "RAY_AUTH_TOKEN": "", "RAY_AUTH_TOKEN_PATH": f"{temp_dir}/{TOKEN_FILE_NAME}"}
