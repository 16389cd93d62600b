"""The `sage-cluster dashboard` command, which opens an SSH tunnel to Ray's dashboard and logs the browser in."""

from __future__ import annotations

import secrets
import signal
from contextlib import ExitStack, closing

import click

from sage_cluster.cli.call import CliInvocation
from sage_cluster.errors import SshError

AUTH_COOKIE_NAME = "ray-authentication-token"
"""The name of the browser cookie from which Ray's dashboard reads the authentication token."""


@click.command()
@click.option("--port", type=click.IntRange(0, 65535), help="Local port.  [default: the dashboard's, or a free one]")
@click.pass_obj
def dashboard(call: CliInvocation, port: int | None) -> None:
    """Open an SSH tunnel to the Ray dashboard and print its URL.

    Ctrl-C closes the tunnel. With token authentication, the URL logs in the first browser that opens it.
    """
    with closing(call.create_manager(only=["head"])) as manager, ExitStack() as stack:
        login = OneTimeLogin(manager.head.token())
        try:
            preferred_port = call.config_manager.load().head.dashboard_port if port is None else port
            local_port = stack.enter_context(manager.head.tunnel(preferred_port, login.handle_request))
        except SshError:
            if port is not None:
                raise
            local_port = stack.enter_context(manager.head.tunnel(0, login.handle_request))
        click.echo(f"http://127.0.0.1:{local_port}{login.url_path}")
        click.echo("The tunnel is open until Ctrl-C.", err=True)
        try:
            signal.pause()
        except KeyboardInterrupt:
            return


class OneTimeLogin:
    """A single-use login URL for Ray's dashboard.

    The first browser to open the URL receives the authentication token as a cookie. This avoids printing the token.
    """

    def __init__(self, token: str) -> None:
        self.url_path = f"/login/{secrets.token_urlsafe(16)}" if token else "/"
        self._unsent_tokens = [token] if token else []

    def handle_request(self, request: bytes) -> bytes:
        """Return the HTTP response to a login request. Return empty bytes for any other request."""
        expected_prefix = f"GET {self.url_path} ".encode()
        if self.url_path == "/" or not secrets.compare_digest(request[: len(expected_prefix)], expected_prefix):
            return b""
        tokens, self._unsent_tokens = self._unsent_tokens, []
        cookies = "".join(
            f"Set-Cookie: {AUTH_COOKIE_NAME}={token}; Path=/; HttpOnly; SameSite=Strict\r\n" for token in tokens
        )
        return f"HTTP/1.1 302 Found\r\nLocation: /\r\n{cookies}Content-Length: 0\r\nConnection: close\r\n\r\n".encode()
