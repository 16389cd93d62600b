"""Decides which of the processes of `ray start` are forked, and takes the place of the calls that would execute them.

Task workers are never forked: they would share one hash seed and the daemons' modules. Whatever cannot be forked, and
whatever fails before it runs, is executed as Ray would.
"""

from __future__ import annotations

import gc
import importlib
import logging
import os
import pkgutil
import signal
import subprocess
import sys
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.forking.agents import exec_raylet
from sage_cluster.on_node.forking.fork_server import ForkServer, start_fork_server
from sage_cluster.on_node.forking.process_image import (
    Launch,
    list_blocked_signals,
    run_as_main,
    set_title,
    split_python_command,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from typing import Any

TESTED_RAY_RELEASES = {f"2.{minor}" for minor in range(49, 62)}
TESTED_PYTHON_RELEASES = {(3, 11), (3, 12), (3, 13), (3, 14)}
"""A unit test holds both sets to the record of `scripts/compare_starts.py`."""
DASHBOARD_SCRIPT, DASHBOARD_AGENT_SCRIPT = "/ray/dashboard/dashboard.py", "/ray/dashboard/agent.py"
CLIENT_SERVER_MODULE = "ray.util.client.server"
DAEMON_SCRIPTS = (
    *(DASHBOARD_SCRIPT, DASHBOARD_AGENT_SCRIPT, "/ray/_private/runtime_env/agent/main.py"),
    *("/ray/_private/log_monitor.py", "/ray/autoscaler/_private/monitor.py", "/ray/autoscaler/v2/monitor.py"),
)
MULTIPROCESSING_PROGRAMS = ("from multiprocessing.spawn ", "from multiprocessing.forkserver ")
"""The beginnings of the programs that run the dashboard's modules. Some Python releases first import sys."""
REGISTRATION_WAIT_SECONDS, REGISTRATION_POLL_SECONDS = 1.0, 0.04
PIPE_CHECK_VARIABLE = "RAY_enable_pipe_based_agent_to_parent_health_check"
VARIABLES_SET_FOR_DAEMONS = {
    *("LD_PRELOAD", "RAY_LD_PRELOAD_ON_WORKERS", "RAY_NODE_ID", "RAY_RAYLET_PID"),
    *("GRPC_ENABLE_FORK_SUPPORT", "RAY_enable_worker_fork_server", PIPE_CHECK_VARIABLE),
}
"""Variables that Ray gives its daemons. An import reads only the last; ``LD_PRELOAD`` only chooses an allocator."""


def is_tested() -> bool:
    """Return whether forks are tested with the imported Ray and this Python."""
    release = ".".join(sys.modules["ray"].__version__.split(".")[:2])
    is_python_tested = sys.version_info[:2] in TESTED_PYTHON_RELEASES and sys.implementation.name == "cpython"
    return release in TESTED_RAY_RELEASES and is_python_tested


def import_dashboard_modules() -> None:
    """Import what the dashboard, each of its modules and its agent would import for themselves."""
    gc.disable()
    with suppress(Exception):  # the daemon that needs the module reports the error
        package = importlib.import_module("ray.dashboard.modules")
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            importlib.import_module(module.name)
    gc.freeze()
    gc.enable()


def fork_daemons(has_own_logging: bool) -> None:
    """Make Ray fork its daemons from now on, if that is possible. Returns only in the calling process.

    ``has_own_logging`` says that logging was set up before Ray's import, as it would be in an executed daemon too.
    """
    if threading.active_count() > 1:  # a fork would lack the thread, such as that of a tracer in sitecustomize
        return
    with suppress(ImportError):  # `ray start` and the agents would each import these
        importlib.import_module("ray.dashboard.optional_deps")
    environ, services = dict(os.environ), sys.modules["ray._private.services"]

    def can_fork(launch: Launch) -> bool:
        changed = {name for name, _ in environ.items() ^ launch.environ.items()}
        return changed <= VARIABLES_SET_FOR_DAEMONS and _is_daemon(launch.argv)

    def prepare() -> None:
        os.close(lifeline_writer)
        if "--head" in sys.argv:  # while the GCS starts; on a worker it would delay the raylet
            import_dashboard_modules()

    try:
        lifeline, lifeline_writer = os.pipe()  # the fork servers end with this process
        outcome = start_fork_server(lifeline, prepare, keeps_lifeline=True)
    except OSError:
        return
    if isinstance(outcome, ForkServer):
        services.ConsolePopen = _make_popen_class(outcome, can_fork)  # type: ignore[attr-defined]
        _await_registration_briskly(services)
        return
    launch = outcome
    if _is_raylet(launch.argv):
        os.close(lifeline)
        launch = exec_raylet(launch, can_fork)
        if split_python_command(launch.argv)[0].endswith(DASHBOARD_AGENT_SCRIPT):
            import_dashboard_modules()
    elif split_python_command(launch.argv)[0].endswith(DASHBOARD_SCRIPT):
        launch = _fork_dashboard_modules(lifeline, can_fork) or launch
    else:
        os.close(lifeline)
    _set_import_path(launch)
    if not has_own_logging:  # the import of some releases' command line would copy every log to an unrotated stderr
        logging.root.handlers.clear()
        logging.root.setLevel(logging.WARNING)
    # Ray's own function looks for the launcher's command line, which is no longer shown.
    sys.modules["ray._raylet"].setproctitle = set_title  # type: ignore[attr-defined]
    if constants := sys.modules.get("ray.dashboard.consts"):
        vars(constants)["PARENT_HEALTH_CHECK_BY_PIPE"] = constants.env_bool(PIPE_CHECK_VARIABLE, default=False)
    run_as_main(launch.argv)
    sys.exit()


def _await_registration_briskly(services: Any) -> None:  # noqa: ANN401 - Ray's module
    """Poll for the raylet before Ray does. Ray sleeps for a second if its first question comes too early."""
    get_node = services.get_node

    def get_registered_node(gcs_address: str, node_id: str) -> object:
        deadline = time.monotonic() + REGISTRATION_WAIT_SECONDS
        with suppress(Exception):  # Ray's own question reports the error
            gcs = sys.modules["ray.experimental.internal_kv"].internal_kv_get_gcs_client()
            while time.monotonic() < deadline and all(one.hex() != node_id for one in gcs.get_all_node_info(timeout=1)):
                time.sleep(REGISTRATION_POLL_SECONDS)
        return get_node(gcs_address, node_id)

    services.get_node = get_registered_node


def _is_raylet(argv: Sequence[str]) -> bool:
    return argv[0].endswith("/raylet/raylet")


def _is_daemon(argv: Sequence[str]) -> bool:
    first, second = [*split_python_command(argv), "", ""][:2]
    return (
        first.endswith(DAEMON_SCRIPTS)
        or (first, second) == ("-m", CLIENT_SERVER_MODULE)
        or (first == "-c" and second.removeprefix("import sys; ").startswith(MULTIPROCESSING_PROGRAMS))
    )


def _set_import_path(launch: Launch) -> None:
    """Replace the directory of the `ray` script in ``sys.path`` by the entry that the daemon's command implies."""
    first = split_python_command(launch.argv)[0]
    entry = {"-c": "", "-m": launch.cwd}.get(first, os.path.dirname(os.path.realpath(first)))
    own_entry = os.path.dirname(os.path.realpath(sys.argv[0]))
    sys.path[:] = [entry if path == own_entry else path for path in sys.path]


def _skip_worker_setup(argv: list[str]) -> list[str]:
    """Return the command that the client server's setup script would execute, after importing Ray for nothing."""
    has_environment = any(argument.startswith("--serialized-runtime-env-context") for argument in argv)
    if argv[2:4] != ["-m", CLIENT_SERVER_MODULE] or has_environment:
        return argv
    return [argv[0], *(argument for argument in argv[2:] if not argument.startswith("--language="))]


def _make_popen_class(server: ForkServer, can_fork: Callable[[Launch], bool]) -> type[Any]:
    def spawn(command: list[str], options: dict[str, Any]) -> int:
        files = [options["stdin"], options["stdout"], options["stderr"]]
        if any(isinstance(file, int) and file != subprocess.DEVNULL for file in files):
            return 0
        with open(os.devnull, "r+b") as null:
            descriptors = {
                number: number if file is None else (null if file == subprocess.DEVNULL else file).fileno()
                for number, file in enumerate(files)
            }
            blocked = [*list_blocked_signals(), int(signal.SIGINT)]  # as Ray does before each exec
            cwd = options["cwd"] or os.getcwd()
            launch = Launch(_skip_worker_setup(command), options["env"], cwd, blocked, descriptors)
            return server.spawn(launch) if _is_raylet(command) or can_fork(launch) else 0

    class ForkingPopen(subprocess.Popen):  # type: ignore[type-arg]
        def __init__(self, command: list[str], **options: Any) -> None:  # noqa: ANN401 - those of Popen
            self._forked_pid = spawn(command, options)
            super().__init__(command, **({} if self._forked_pid else options))

        def _execute_child(self, *arguments: object) -> None:
            if self._forked_pid:
                self.pid, self._child_created = self._forked_pid, True
            else:
                super()._execute_child(*arguments)  # type: ignore[misc]

    return ForkingPopen


def _fork_dashboard_modules(lifeline: int, can_fork: Callable[[Launch], bool]) -> Launch | None:
    """Make this dashboard fork its modules while `ray start` runs. Returns None, and a launch in each module."""
    try:
        outcome = start_fork_server(lifeline, lambda: None, keeps_lifeline=False)
    except OSError:
        outcome = None
    if isinstance(outcome, Launch):
        return outcome
    os.close(lifeline)
    if not (server := outcome):
        return None
    spawning: Any = importlib.import_module("multiprocessing.util")
    execute = spawning.spawnv_passfds

    def fork_or_execute(path: bytes, arguments: Sequence[bytes | str], passed: Sequence[int]) -> int:
        descriptors = {number: number for number in (0, 1, 2, *map(int, passed))}
        argv = list(map(os.fsdecode, arguments))
        launch = Launch(argv, dict(os.environ), os.getcwd(), list_blocked_signals(), descriptors)
        return (can_fork(launch) and server.spawn(launch)) or int(execute(path, arguments, passed))

    spawning.spawnv_passfds = fork_or_execute
    threading.Thread(target=os.waitpid, args=(server.pid, 0), daemon=True).start()
    return None
