"""`sage-cluster submit` and `dashboard`: Ray's dashboard through an SSH tunnel, with the cluster's token."""

from __future__ import annotations

import json
import os
import secrets
import signal
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import click

from sage_cluster.cli.call import Call
from sage_cluster.errors import SshError

COOKIE = "ray-authentication-token"
"""Where Ray's dashboard looks for the token of a browser."""


@click.command(context_settings={"ignore_unknown_options": True})
@click.option(
    "--working-dir",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    default=".",
    help="Directory to upload and run the job in.  [default: the current directory]",
)
@click.option("--no-upload", is_flag=True, help="Skip the upload; the code is already on the nodes.")
@click.argument("arguments", nargs=-1, required=True, type=click.UNPROCESSED, metavar="-- COMMAND...")
@click.option("--no-wait", is_flag=True, help="Return once the job is submitted.")
@click.option(
    "--runtime-env", type=click.Path(exists=True, dir_okay=False), help="YAML file with a Ray runtime environment."
)
@click.pass_obj
def submit(
    call: Call, working_dir: Path, no_upload: bool, no_wait: bool, runtime_env: str | None, arguments: tuple[str, ...]
) -> None:
    """Run a job on the cluster and stream its output.

    Uses `ray job submit` through an SSH tunnel. Exits with 0 if the job succeeds.

    \b
    Examples:
      sage-cluster submit -- python job.py
      sage-cluster submit --no-wait --working-dir app -- python train.py --epochs 3
    """
    import subprocess

    options = [] if no_upload else ["--working-dir", str(working_dir.absolute())]
    options += [*(["--no-wait"] if no_wait else []), *(["--runtime-env", runtime_env] if runtime_env else [])]
    with closing(call.manager()) as manager, manager.head.tunnel() as port:
        address = f"http://127.0.0.1:{port}"
        environ = {**os.environ, **_client_environ(address, manager.head.token())}
        ray = [sys.executable, "-P", "-m", "ray.scripts.scripts", "job", "submit", "--address", address]
        sys.exit(subprocess.run([*ray, *options, "--", *arguments], env=environ, check=False).returncode)


@click.command()
@click.option("--port", type=click.IntRange(0, 65535), help="Local port.  [default: the dashboard's, or a free one]")
@click.pass_obj
def dashboard(call: Call, port: int | None) -> None:
    """Open an SSH tunnel to the Ray dashboard and print its URL.

    Ctrl-C closes the tunnel. With token authentication, the URL logs in the first browser that opens it.
    """
    with closing(call.manager()) as manager, ExitStack() as opened:
        login = OneTimeLogin(manager.head.token())
        try:
            wanted = call.config.load().head.dashboard_port if port is None else port
            local = opened.enter_context(manager.head.tunnel(wanted, login.answer))
        except SshError:
            if port is not None:
                raise
            local = opened.enter_context(manager.head.tunnel(0, login.answer))
        click.echo(f"http://127.0.0.1:{local}{login.path}")
        click.echo("The tunnel is open until Ctrl-C.", err=True)
        try:
            signal.pause()
        except KeyboardInterrupt:
            return


class OneTimeLogin:
    """A path that gives the token to the first browser that opens it, as a cookie. So the token is never printed."""

    def __init__(self, token: str) -> None:
        self.path = f"/login/{secrets.token_urlsafe(16)}" if token else "/"
        self._tokens = [token] if token else []

    def answer(self, request: bytes) -> bytes:
        """The HTTP response to a request for the path; nothing for any other."""
        expected = f"GET {self.path} ".encode()
        if self.path == "/" or not secrets.compare_digest(request[: len(expected)], expected):
            return b""
        tokens, self._tokens = self._tokens, []
        cookie = "".join(f"Set-Cookie: {COOKIE}={token}; Path=/; HttpOnly; SameSite=Strict\r\n" for token in tokens)
        return f"HTTP/1.1 302 Found\r\nLocation: /\r\n{cookie}Content-Length: 0\r\nConnection: close\r\n\r\n".encode()


def _client_environ(address: str, token: str) -> dict[str, str]:
    """The header is for a Ray on this machine that is older than tokens."""
    bypass = ",".join(filter(None, (os.environ.get("no_proxy") or os.environ.get("NO_PROXY"), "127.0.0.1")))
    environ = {"RAY_ADDRESS": address, "RAY_API_SERVER_ADDRESS": address, "no_proxy": bypass}
    if not token:
        return {**environ, "RAY_AUTH_MODE": "disabled"}
    headers = json.dumps({"Authorization": f"Bearer {token}"})
    return {**environ, "RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": token, "RAY_JOB_HEADERS": headers}
