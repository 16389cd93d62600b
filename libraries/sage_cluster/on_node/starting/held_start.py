"""Prepares a worker while the head is still starting. The worker starts only when the controller tells it to."""

from __future__ import annotations

import json
import sys
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.main import handle_request
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session.authentication import AUTH_DISABLED_ENVIRON, build_token_environ
from sage_cluster.on_node.session.node_lock import with_node_lock_unless_outdated
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.starting.fork_choice import build_fork_environ
from sage_cluster.on_node.starting.launcher import PreloadedRayCli
from sage_cluster.on_node.starting.resources import increase_open_file_limit
from sage_cluster.on_node.starting.start import build_ray_environ, start_node
from sage_cluster.on_node.system.environment import environment_of

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import StartResponse, StartSpec


class StartRequestNotReceivedError(CannotError):
    """The controller never told this worker to start, because the head did not come up. Nothing was changed."""


@runs_in("new container")
def held_start(spec: StartSpec) -> StartResponse:
    """Import Ray in advance, wait for the final start request on standard input, and then start this worker.

    Nothing changes on the node until the request arrives. Raises StartRequestNotReceivedError if standard input closes
    first. Also raises the same errors as `start`.
    """
    increase_open_file_limit()
    preloaded_cli = None
    with suppress(CannotError):  # start_node() reports the same error later.
        if not find_session_processes(spec["temp_dir"]):
            environment = environment_of(spec)
            auth_environ = (
                build_token_environ(spec["temp_dir"]) if spec["token_authentication"] else AUTH_DISABLED_ENVIRON
            )
            environ = build_ray_environ(spec, environment, auth_environ)
            preloaded_cli = PreloadedRayCli.try_start(environment, environ, build_fork_environ(spec, environ))
    try:
        if not (line := sys.stdin.readline()):
            raise StartRequestNotReceivedError("the controller did not release this start; start again")
        result: StartResponse = handle_request(
            with_node_lock_unless_outdated(partial(start_node, preloaded_cli=preloaded_cli)),
            {**json.loads(line), "env": spec["env"]},
        )
        return result
    finally:
        if preloaded_cli:
            preloaded_cli.discard()
