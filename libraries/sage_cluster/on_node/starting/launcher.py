"""Speeds up `ray start` by reducing the time spent on imports.

A small launcher program imports Ray's CLI and then runs the `ray` script. It does not import the subcommands
`ray serve`, `ray job` and `ray list`, which account for half of the imports. A worker can do the remaining imports
while it waits for the head to start. The daemons can be forks of the launcher; see `forking/daemons.py`. If the
launcher fails or might change Ray's behaviour, a plain `ray start` runs instead.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import tempfile
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.system.environment import RayEnvironment, python_of_script
from sage_cluster.on_node.system.interfaces import (
    GLOO_INTERFACE_VARIABLE,
    NODE_ADDRESS_VARIABLE,
    NODE_INTERFACE_VARIABLE,
)

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import IO

RAY_SCRIPT_IMPORT_LINE = b"from ray.scripts.scripts import main"
"""The line that identifies pip's `ray` script. Any other `ray`, such as a wrapper, is run directly."""
RAY_SCRIPT_READ_LIMIT_BYTES = 1000
VARIABLES_UNUSED_AT_RAY_IMPORT = frozenset(
    {"RAY_AUTH_TOKEN_PATH", NODE_ADDRESS_VARIABLE, NODE_INTERFACE_VARIABLE, GLOO_INTERFACE_VARIABLE}
)
"""Variables that Ray does not read while it is imported."""
LAUNCHER_PROGRAM = """
import os, sys
del sys.argv[0]
sys.path[0] = os.path.dirname(os.path.realpath(sys.argv[0]))
import contextlib, gc, json, runpy
fork_sources, daemons = json.loads(os.environ.pop("_SAGE_FORK_SOURCES", "{}")), None
unused = ("ray.serve.scripts", "ray.dashboard.modules.job.cli", "ray.util.state.state_cli")
sys.modules.update(dict.fromkeys(unused))
has_own_logging = "logging" in sys.modules and bool(sys.modules["logging"].root.handlers)
gc.disable()
with contextlib.suppress(Exception):
    import ray.scripts.scripts
gc.freeze()
gc.enable()
for name in unused:
    sys.modules.pop(name, None)
def start_client_server(*arguments, **options):
    is_default = "GRPC_ENABLE_FORK_SUPPORT" not in os.environ
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    try:
        return rays_own_start(*arguments, **options)
    finally:
        if is_default:
            del os.environ["GRPC_ENABLE_FORK_SUPPORT"]
with contextlib.suppress(KeyError, AttributeError):
    services = sys.modules["ray._private.services"]
    rays_own_start, services.start_ray_client_server = services.start_ray_client_server, start_client_server
with contextlib.suppress(Exception):
    for name, source in fork_sources.items():
        module = sys.modules[name] = type(sys)(name)
        exec(compile(source, name, "exec"), vars(module))
    daemons = module if module.is_tested() else None
for name in fork_sources:
    sys.modules.pop(name, None)
if len(sys.argv) == 1:
    if daemons:
        daemons.import_dashboard_modules()
    sys.argv, environ = json.loads(sys.stdin.readline() or sys.exit())
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.environ.update(environ)
    with contextlib.suppress(OSError), open("/proc/self/stat") as stat, open("/proc/self/mem", "r+b", 0) as memory:
        first, end = map(int, stat.read().rpartition(")")[2].split()[45:47])
        memory.seek(first)
        title = os.fsencode(" ".join([*sys.argv[:2], "(prepared)"]))
        memory.write(title[: end - first - 1].ljust(end - first, bytes(1)))
if "ray.scripts.scripts" not in sys.modules:
    os.execv(sys.argv[0], sys.argv)
if daemons:
    daemons.fork_daemons(has_own_logging)
runpy.run_path(sys.argv[0], run_name="__main__")
"""
"""The launcher program. It takes Ray's script and its arguments, or waits for the arguments on standard input.

After receiving them, it overwrites its command line so that the process table shows `ray start`. See arg_start and
arg_end in proc_pid_stat(5).

Only Ray's client server gets gRPC's fork handlers turned off: they crash some of the servers that it starts for its
clients (Ray's issue 63202).
"""


def get_ray_launcher_argv(environment: RayEnvironment, environ: Mapping[str, str]) -> list[str]:
    """Return a command prefix that speeds up the `ray` script by skipping unneeded imports.

    Returns an empty list if `ray` is not the standard script that pip installs.
    """
    with suppress(OSError), open(environment.ray, "rb") as file:
        script = file.read(RAY_SCRIPT_READ_LIMIT_BYTES)
        python = python_of_script(environment.ray, environ.get("PATH"))
        shebang_has_options = len(script.partition(b"\n")[0].split()) > 1 and not script.startswith(b"#!/usr/bin/env ")
        if python and RAY_SCRIPT_IMPORT_LINE in script and not shebang_has_options:
            return [python, "-c", LAUNCHER_PROGRAM]
    return []


class PreloadedRayCli:
    """A subprocess that imports Ray in advance and then waits for a `ray` command to run.

    The subprocess writes its standard output and standard error to the file ``output``.
    """

    def __init__(
        self,
        environment: RayEnvironment,
        launcher_argv: Sequence[str],
        environ: Mapping[str, str],
        launcher_environ: Mapping[str, str],
    ) -> None:
        self._ray_path = environment.ray
        self._environ = dict(environ)
        self._was_command_sent = False
        self.output: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115 - closed by `discard`
        argv = [*environment.shell_state, *environment.activate, *launcher_argv, environment.ray]
        self.process = subprocess.Popen(
            argv,
            env={**environ, **launcher_environ},
            stdin=subprocess.PIPE,
            stdout=self.output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )

    @classmethod
    def try_start(
        cls, environment: RayEnvironment, environ: Mapping[str, str], launcher_environ: Mapping[str, str] | None = None
    ) -> PreloadedRayCli | None:
        """Start a subprocess that imports Ray and waits for a command. Ray does not inherit ``launcher_environ``.

        Returns None if `ray` is not the standard script that pip installs, or if the subprocess cannot be started.
        """
        if launcher_argv := get_ray_launcher_argv(environment, environ):
            with suppress(OSError):
                return cls(environment, launcher_argv, environ, launcher_environ or {})
        return None

    def try_send_command(self, command: Sequence[str], environ: Mapping[str, str]) -> bool:
        """Send ``command`` to the waiting subprocess, which then runs it.

        Returns False if the subprocess has exited, or if it was started with environment variables that are
        incompatible with ``environ``.
        """
        changed_variables = {
            name for name in {*environ, *self._environ} if environ.get(name) != self._environ.get(name)
        }
        if (
            changed_variables - VARIABLES_UNUSED_AT_RAY_IMPORT
            or command[0] != self._ray_path
            or self.process.poll() is not None
            or not self.process.stdin
        ):
            return False
        request = [list(command), {name: environ[name] for name in changed_variables if name in environ}]
        try:
            with self.process.stdin as pipe:
                pipe.write(f"{json.dumps(request)}\n".encode())
        except OSError:
            return False
        self._was_command_sent = True
        return True

    def discard(self) -> None:
        """Kill the subprocess if it is still waiting for a command, and close its output file."""
        if not self._was_command_sent and self.process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
        self.output.close()
