"""Starts Ray on this node: checks the preconditions, cleans up after any earlier crash, and runs `ray start`."""

from __future__ import annotations

import json
import os
import re
import select
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import member_mark
from sage_cluster.on_node.deploy.environ import build_release_environ
from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.main import write_prefixed_line
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.ray_api.ray_view import query_dashboard, query_ray_nodes, report_dead_raylets
from sage_cluster.on_node.session import temp_dir_claim
from sage_cluster.on_node.session.authentication import (
    DRY_RUN_PLACEHOLDER,
    get_auth_environ,
    get_driver_auth_hint,
    read_stored_token,
    receive_token,
    remove_token,
    store_token,
)
from sage_cluster.on_node.session.default_token import link_default_token
from sage_cluster.on_node.session.node_lock import has_other_local_nodes, with_node_lock_unless_outdated
from sage_cluster.on_node.session.private_directories import hide_saved_logs, restrict_directory_permissions
from sage_cluster.on_node.session.run_record import record_run
from sage_cluster.on_node.session.saved_job_files import report_job_files
from sage_cluster.on_node.session.session_files import (
    list_session_log_dirs,
    remove_sessions,
    symlink_external_session_dirs,
)
from sage_cluster.on_node.session.sessions import (
    HEAD_HOST_VARIABLE,
    SETTINGS_FINGERPRINT_VARIABLE,
    TEMP_DIR_VARIABLE,
    Process,
    describe_processes,
    find_session_processes,
    find_session_symlinks,
)
from sage_cluster.on_node.session.stop import force_stop
from sage_cluster.on_node.starting import addresses, agent_ports, default_address, head_directory, preflight
from sage_cluster.on_node.starting.argument_check import check_arguments
from sage_cluster.on_node.starting.fork_choice import build_fork_environ, describe_start
from sage_cluster.on_node.starting.gcs_storage import (
    GCS_RECONNECT_TIMEOUT_ENVIRON,
    create_gcs_storage_parent_dir,
    remove_gcs_storage,
)
from sage_cluster.on_node.starting.keepalive import build_keepalive_arguments
from sage_cluster.on_node.starting.launcher import PreloadedRayCli, get_ray_launcher_argv
from sage_cluster.on_node.starting.limit_watch import LimitWatch, find_limit_error
from sage_cluster.on_node.starting.ray_arguments import (
    AGENT_LISTEN_PORT_OPTION,
    DEFAULT_PORT_BY_OPTION,
    WORKER_PORT_LIST_OPTION,
    WORKER_PORT_RANGE_DEFAULTS,
)
from sage_cluster.on_node.starting.resources import get_resource_warnings, increase_open_file_limit
from sage_cluster.on_node.starting.start_advice import (
    REJECTED_SETTING_PATTERN,
    TIMEOUT_ERROR_PATTERN,
    get_start_failure_advice,
    get_system_limit_advice,
)
from sage_cluster.on_node.starting.versions import versions_from_environ, versions_to_environ
from sage_cluster.on_node.system import cgroups
from sage_cluster.on_node.system.environment import RayEnvironment
from sage_cluster.on_node.system.interfaces import build_network_variables, get_gloo_variables
from sage_cluster.on_node.system.logind import get_logout_cleanup_warnings
from sage_cluster.on_node.system.ports import (
    describe_port_owner,
    find_listening_ports,
    get_raylet_identity,
    join_host_port,
)
from sage_cluster.on_node.system.processes import ProcessHandle, get_environ_value, is_alive
from sage_cluster.on_node.waiting import wait_until
from sage_cluster.on_node.watching.conditions import get_noexec_warnings, get_storage_warnings, save_oom_kill_baseline
from sage_cluster.on_node.watching.health_check import get_gpu_driver_warnings

if TYPE_CHECKING:
    from typing import IO

    from sage_cluster.on_node.protocol import (
        DashboardStatus,
        HeadStartResponse,
        NodeSpec,
        StartPlan,
        StartResponse,
        StartSpec,
    )

LOG_TAIL_LINES = 15
STACK_FRAME_PATTERN = re.compile(r"\(\+0x[0-9a-f]+\) \[0x|\(__libc_start_main\+0x")
FATAL_LOG_LINE_PATTERN = re.compile(r"^\[[^]]* C \d+ \d+\] .*", re.MULTILINE)
"""Matches a fatal line in the log of a raylet or a GCS. Such a line says why the process aborted."""
DASHBOARD_FAILURE_PATTERN = re.compile(r"Failed to start the dashboard.*|Module \w+ failed to start.*")
"""Matches dashboard failures. Ray prints the dashboard's log after them, so the output's tail would miss them."""
HEAD_POLL_INTERVAL_SECONDS = 5.0
START_POLL_INTERVAL_SECONDS = 0.5
RAYLET_POLLS_PER_TIMEOUT = 2400
"""The number of polls per start timeout until the raylet appears.

Polling is fast because the raylet waits for a port file, which is written only after the raylet has been detected.
"""
STAGE_RAY_START_RUNNING, STAGE_ACCEPTING_WORKERS = "begun", "registered"
"""The stages of a head's start.

"begun" means that `ray start` is running. "registered" means that workers can join, but the agents are not ready yet.
"""
SERVER_EXIT_GRACE_SECONDS = 1.0
SERVER_SPAWN_TIMEOUT_FRACTION = 1 / 24
"""Fraction of the start timeout for which a server's log may exist without its process.

On a slow machine, the log appears long before the process.
"""
LOG_NAME_BY_SERVER_ROLE = {"raylet": "raylet.out", "gcs": "gcs_server.out"}
"""The first log file that each server creates, keyed by role. `ray start` waits for these servers."""
DISPLAY_NAME_BY_ROLE = {"raylet": "raylet", "gcs": "GCS"}
DASHBOARD_TIMEOUT_VARIABLES = ("RAY_DASHBOARD_STARTUP_TIMEOUT_S", "RAY_DASHBOARD_SUBPROCESS_MODULE_WAIT_READY_TIMEOUT")
"""Ray's dashboard timeouts. By default Ray gives up on a slow dashboard after 30 s, whatever the start timeout."""
NO_EVICTION_ENVIRON = {
    "RAY_RUNTIME_ENV_WORKING_DIR_CACHE_SIZE_GB": "1000000",
    "RAY_RUNTIME_ENV_PY_MODULES_CACHE_SIZE_GB": "1000000",
}
"""Limits that are never reached. Beyond its own 10 GB, Ray deletes random uploads with the files that jobs wrote."""
FAST_CONNECT_RETRY_ENVIRON = {
    "RAY_raylet_client_connect_timeout_milliseconds": "100",
    "RAY_raylet_client_num_connect_attempts": "100",
}
"""Faster retries for the raylet's connection to its object store, still for 10 s in total.

The first attempt usually comes too early, and Ray's default (2.60) then sleeps for a second, which delayed every start.
Tasks inherit these settings.
"""


class RayStartFailedError(StartError):
    """The `ray start` command failed, and the node has been cleaned up."""

    def __init__(self, message: str, oom_kills_before: int, *, timed_out: bool = False) -> None:
        oom_kills = cgroups.count_oom_kills() - oom_kills_before
        super().__init__(message, timed_out=timed_out and not oom_kills and not get_system_limit_advice(message))
        self.advice = get_start_failure_advice(message, oom_kills)


@runs_in("new container")
@with_node_lock_unless_outdated
def start_head(spec: StartSpec) -> HeadStartResponse:
    """Start the head, and wait until Ray reports it ALIVE and its dashboard answers.

    Starting and waiting together may take ``spec["timeout"]`` seconds. The wait ends early if the dashboard process has
    exited. Raises RayDoesNotAnswerError in addition to the errors of `start`.
    """
    deadline = time.monotonic() + spec["timeout"]
    result = start_node(spec)
    address = result["address"]
    seconds_left = max(1.0, deadline - time.monotonic())
    nodes = query_ray_nodes(spec, address, awaited_node_ids=[result["node_id"]], timeout=seconds_left)

    def is_dashboard_up_or_dead(response: DashboardStatus) -> bool:
        return "problem" not in response or all(
            process.role != "dashboard" for process in find_session_processes(spec["temp_dir"])
        )

    # `ray start` normally waits for the dashboard. If the GCS's tables are reused, Ray 2.60 finds the previous
    # dashboard's address there and returns too early.
    dashboard = (
        wait_until(partial(query_dashboard, spec, address), deadline, is_dashboard_up_or_dead)
        if spec["dashboard"]
        else None
    )
    if dashboard and not is_dashboard_up_or_dead(dashboard):
        dashboard["timed_out"] = True
    return {**result, "nodes": nodes, "dashboard": dashboard, "has_token": bool(read_stored_token(spec["temp_dir"]))}


@runs_in("new container")
@with_node_lock_unless_outdated
def start(spec: StartSpec) -> StartResponse:
    """Start Ray on this node as a head or a worker, unless it is already running.

    If ``spec["gcs_storage"]`` is true, a head stores the GCS's tables on disk. It reuses the previous run's tables if
    ``spec["recover"]`` is true, and starts with empty tables otherwise.

    If CannotError is raised, no new process is left running.
    """
    return start_node(spec)


def start_node(spec: StartSpec, preloaded_cli: PreloadedRayCli | None = None) -> StartResponse:
    """Start Ray on this node. The caller must hold the node lock. Raises CannotError.

    ``preloaded_cli`` is a process that has already imported Ray. It is used to run `ray start` if possible.
    """
    temp_dir, is_private = spec["temp_dir"], "temp_dir" in spec.get("private_dirs", ())
    token = receive_token() if spec["token_authentication"] else ""
    if spec["role"] == "worker":
        member_mark.write_member_marker(spec)
    increase_open_file_limit()
    preflight_result = preflight.run_preflight_checks(spec, token, preloaded_cli.process.pid if preloaded_cli else 0)
    symlink_external_session_dirs(temp_dir, preflight_result.running_processes)
    if preflight_result.raylet and preflight_result.token:  # started by hand; later queries on this node need it
        store_token(temp_dir, preflight_result.token)
    # An earlier release may have started them.
    record_run(temp_dir, preflight_result.running_processes, read_stored_token(temp_dir))
    if preflight_result.raylet:
        with suppress(StartError):  # an earlier release has let several nodes share the directory
            temp_dir_claim.claim(spec)
        return _describe_running_node(spec, preflight_result.raylet)
    if inherited_temp_dir := head_directory.get_inherited_temp_dir(spec, preflight_result.environment):
        head_directory.check_inherited_temp_dir(inherited_temp_dir)
    preflight.create_temp_dir(temp_dir, is_private=is_private)
    temp_dir_claim.claim(spec)
    hide_saved_logs(spec)
    cleanup_notes = _clear_earlier_run(spec, preflight_result.running_processes)
    preflight.check_directory_usable(temp_dir, spec["log_dir"])
    if spec["role"] == "worker":
        addresses.check_route_to_head(spec)
    preflight.check_ports(spec, preflight_result.environment)
    address = addresses.choose_node_address(spec)
    command = _build_start_argv_with_ports(spec, preflight_result, address)
    # A raylet at a different address is still alive, on the machine that had this node's name before.
    dead_node_ids = [node_id for node_id, node_address in spec["counts_on"].items() if node_address == address]
    oom_kills_before = cgroups.count_oom_kills()
    session_lock = head_directory.link_and_lock_session_dir(
        inherited_temp_dir, spec, time.monotonic() + spec["timeout"]
    )
    with session_lock, ThreadPoolExecutor(max_workers=1) as executor:
        store_token(temp_dir, preflight_result.token)
        create_gcs_storage_parent_dir(preflight_result.gcs_storage_environ)
        unregister_future = executor.submit(report_dead_raylets, spec, dead_node_ids)
        _run_ray_start(command, preflight_result, spec, preloaded_cli, address)
    cleanup_notes += unregister_future.result()
    restrict_directory_permissions(temp_dir, is_private=is_private)
    processes = find_session_processes(temp_dir)
    for process in processes:
        if process.role == "raylet":
            record_run(temp_dir, processes, preflight_result.token, replaces=True)
            symlink_external_session_dirs(temp_dir, [process])
            save_oom_kill_baseline(temp_dir, oom_kills_before)
            response = _describe_running_node(spec, process)
            warnings = [*_collect_warnings(spec, preflight_result.environment, address, process), *response["warnings"]]
            return {
                **response,
                "already_running": False,
                "cleared": cleanup_notes,
                "command": command,
                "warnings": warnings,
            }
    fatal_log_text, log_tails = _read_fatal_log_lines(temp_dir), _read_log_tails(temp_dir)
    force_stop(temp_dir)
    remove_token(temp_dir)
    raise RayStartFailedError(
        f"'ray start' succeeded, but no raylet runs in {temp_dir}{fatal_log_text}{log_tails}",
        oom_kills_before,
        timed_out=bool(TIMEOUT_ERROR_PATTERN.search(fatal_log_text)),
    )


def _clear_earlier_run(spec: StartSpec, leftovers: list[Process]) -> list[str]:
    """End the leftover processes and sessions, and return their names."""
    temp_dir, limits, is_repair = spec["temp_dir"], spec.get("log_limits"), spec.get("is_repair", False)
    if leftovers:
        force_stop(temp_dir)
    sessions = remove_sessions(temp_dir, spec["log_dir"], spec["keep_logs"], limits, is_repair=is_repair)
    if spec["role"] == "head" and not spec["recover"]:
        remove_gcs_storage(temp_dir)
    return [*describe_processes(leftovers), *sessions]


def _describe_running_node(spec: StartSpec, raylet: Process) -> StartResponse:
    """Let Ray's own commands find the cluster and its token, and return the response for a node that ran already."""
    is_on_host = not ("container" in spec and spec["container"]["environment"])
    is_default_token = is_on_host and link_default_token(spec["temp_dir"])
    version = (versions_from_environ(raylet.environ) or spec["head_versions"] or {}).get("ray", "")
    return {
        "already_running": True,
        "cleared": [],
        **report_job_files(spec["temp_dir"], spec["log_dir"]),
        "command": [],
        "start": describe_start(raylet),
        "raylet_pid": raylet.pid,
        "warnings": default_address.write_address_file(raylet.gcs_address),
        "driver_advice": get_driver_auth_hint(spec["temp_dir"], version, is_default_token=is_default_token),
        "clock": time.time(),
        "fingerprint": get_environ_value(raylet.environ, SETTINGS_FINGERPRINT_VARIABLE),
        **get_raylet_identity(raylet),
    }


@runs_in("image")
def plan_start(spec: StartSpec) -> StartPlan:
    """Return what `start` would do on this node, without changing anything.

    This runs the same checks and raises the same errors as `start`. If several nodes share a machine, the real start
    may use different ports.
    """
    token = receive_token() if spec["token_authentication"] else ""
    if token == DRY_RUN_PLACEHOLDER:
        token = read_stored_token(spec["temp_dir"]) or token
    preflight_result = preflight.run_preflight_checks(spec, token)
    if preflight_result.raylet:
        return {"already_running": True, "address": preflight_result.raylet.address, "ends": [], "command": []}
    next_spec: StartSpec = {**spec, **spec.get("next_place", {})}
    preflight.check_directory_creatable(next_spec["temp_dir"])
    temp_dir_claim.check_unclaimed(next_spec)
    if inherited_temp_dir := head_directory.get_inherited_temp_dir(spec, preflight_result.environment):
        head_directory.check_inherited_temp_dir(inherited_temp_dir)
    if spec["head_raylet"]:
        addresses.check_route_to_head(spec)
    elif spec.get("head_network"):
        addresses.check_route_before_head_start(spec)
    is_running_ray_hidden = spec["fence"] and spec.get("is_trial", False)
    if not is_running_ray_hidden:  # its ports would count as another program's
        preflight.check_ports(next_spec, preflight_result.environment, preflight_result.running_processes)
    address = addresses.choose_node_address(spec)
    command = _build_start_argv_with_ports(
        next_spec, preflight_result, address, {process.pid for process in preflight_result.running_processes}
    )
    check_arguments(
        spec, preflight_result.environment, command, is_running_ray_hidden or bool(preflight_result.running_processes)
    )
    processes_to_stop = describe_processes(preflight_result.running_processes)
    return {
        "already_running": False,
        "address": address,
        "ends": processes_to_stop,
        "command": command,
        "versions": preflight_result.versions,
        "warnings": _collect_warnings(spec, preflight_result.environment, address, None),
        "network": addresses.get_network_namespace_id(),
        "clock": time.time(),
    }


def _collect_warnings(spec: StartSpec, environment: RayEnvironment, address: str, raylet: Process | None) -> list[str]:
    return [
        *get_storage_warnings(spec, raylet),
        *get_noexec_warnings(spec["temp_dir"]),
        *get_logout_cleanup_warnings(),
        *get_resource_warnings(spec),
        *get_gpu_driver_warnings(spec, environment),
        *addresses.get_address_warnings(spec, address),
        *preflight.get_other_cluster_warnings(spec),
    ]


def build_ray_start_argv(spec: NodeSpec, environment: RayEnvironment, address: str) -> list[str]:
    command = [environment.ray, "start", f"--node-ip-address={address}", f"--temp-dir={spec['temp_dir']}"]
    command += [f"--node-name={spec['name']}", "--disable-usage-stats"]
    if spec["role"] == "head":
        command += ["--head", f"--port={spec['head_port']}"]
        if spec["ray_client_server_port"] is not None:
            command.append(f"--ray-client-server-port={spec['ray_client_server_port']}")
        if spec["dashboard"]:
            command += [
                "--include-dashboard=true",
                f"--dashboard-host={spec['dashboard_host']}",
                f"--dashboard-port={spec['dashboard_port']}",
            ]
        else:
            command.append("--include-dashboard=false")
    else:
        command.append(f"--address={join_host_port(spec['head_host'], spec['head_port'])}")
    resource_amounts = {
        "--num-cpus": spec["num_cpus"],
        "--num-gpus": spec["num_gpus"],
        "--memory": spec["memory"],
        "--object-store-memory": spec["object_store_memory"],
    }
    command += [f"{option}={amount}" for option, amount in resource_amounts.items() if amount is not None]
    if spec["resources"]:
        command.append(f"--resources={json.dumps(spec['resources'])}")
    if spec["labels"]:
        command.append(f"--labels={','.join(f'{name}={label}' for name, label in spec['labels'].items())}")
    keepalive_arguments = build_keepalive_arguments(
        spec.get("keepalive"), spec["ray_args"], {**os.environ, **environment.environ}
    )
    return [*command, *spec["ray_args"], *keepalive_arguments]


def _build_start_argv_with_ports(
    spec: StartSpec, preflight_result: preflight.PreflightResult, address: str, stopping_pids: Collection[int] = ()
) -> list[str]:
    command = [
        *build_ray_start_argv(spec, preflight_result.environment, address),
        *_get_dynamic_port_arguments(spec, stopping_pids),
    ]
    return (
        agent_ports.add_agent_port_arguments(spec, command, stopping_pids)
        if _raylet_waits_for_port_files(spec, preflight_result)
        else command
    )


def _raylet_waits_for_port_files(spec: StartSpec, preflight_result: preflight.PreflightResult) -> bool:
    """Return whether the raylet of this Ray version waits for its agents to write their ports to files.

    A worker is assumed to have the head's version. Returns False if version checks are off, because the version is then
    unknown.
    """
    return agent_ports.needs_port_file_workaround((preflight_result.versions or spec["head_versions"]).get("ray", ""))


def _get_dynamic_port_arguments(spec: StartSpec, stopping_pids: Collection[int] = ()) -> list[str]:
    """Return the arguments that make Ray choose free ports instead of its default ports.

    The list is empty unless another node or process on this machine might use the default ports. The processes in
    ``stopping_pids`` do not count, because they will be stopped first.
    """
    default_agent_port = DEFAULT_PORT_BY_OPTION[AGENT_LISTEN_PORT_OPTION]
    if not has_other_local_nodes(stopping_pids) and (
        default_agent_port in find_listening_ports(set(stopping_pids)) or not describe_port_owner(default_agent_port)
    ):
        return []
    port_options_by_override = {
        AGENT_LISTEN_PORT_OPTION: (AGENT_LISTEN_PORT_OPTION,),
        WORKER_PORT_LIST_OPTION: tuple(WORKER_PORT_RANGE_DEFAULTS),
    }
    user_options = {argument.partition("=")[0] for argument in spec["ray_args"]}
    return [
        f"{option}=0"
        for overriding_option, port_options in port_options_by_override.items()
        for option in port_options
        if user_options.isdisjoint({overriding_option, *port_options})
    ]


def build_ray_environ(spec: StartSpec, environment: RayEnvironment, overrides: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables for `ray start`. ``overrides`` take precedence over the user's variables."""
    environ = (
        FAST_CONNECT_RETRY_ENVIRON
        | NO_EVICTION_ENVIRON
        | (GCS_RECONNECT_TIMEOUT_ENVIRON if spec["gcs_storage"] else {})
        | {**os.environ, **environment.environ, **overrides}
    )
    if spec["role"] == "head":
        environ = dict.fromkeys(DASHBOARD_TIMEOUT_VARIABLES, str(round(spec["timeout"]))) | environ
    environ |= {
        TEMP_DIR_VARIABLE: spec["temp_dir"],
        HEAD_HOST_VARIABLE: spec["cluster"],
        SETTINGS_FINGERPRINT_VARIABLE: spec.get("fingerprint", ""),
        "RAY_USAGE_STATS_ENABLED": "0",
    }
    return environ | build_release_environ(spec["sage_home"], environ, spec.get("release"))


def _run_ray_start(
    command: list[str],
    preflight_result: preflight.PreflightResult,
    spec: StartSpec,
    preloaded_cli: PreloadedRayCli | None,
    address: str,
) -> None:
    temp_dir, deadline = spec["temp_dir"], time.monotonic() + spec["timeout"]
    raylet_waits_for_port_files = _raylet_waits_for_port_files(spec, preflight_result)
    oom_kills_before = cgroups.count_oom_kills()

    def on_raylet_started(raylet: Process) -> None:
        if raylet_waits_for_port_files:
            agent_ports.write_agent_port_file(temp_dir, raylet, command)

    environ = build_ray_environ(
        spec,
        preflight_result.environment,
        {
            **preflight_result.gcs_storage_environ,
            **versions_to_environ(preflight_result.versions),
            **get_auth_environ(temp_dir),
        },
    )
    environ |= build_network_variables(address)
    environ |= get_gloo_variables(environ)
    existing_logs = (
        _find_role_by_server_log(temp_dir) if find_session_symlinks(temp_dir) else {}
    )  # These logs belong to other nodes on this machine.
    if preloaded_cli and not preloaded_cli.try_send_command(command, environ):
        preloaded_cli.discard()
        preloaded_cli = None
    with preloaded_cli.output if preloaded_cli else tempfile.TemporaryFile() as output:
        process = (
            preloaded_cli.process
            if preloaded_cli
            else _spawn_ray_start(spec, command, preflight_result.environment, environ, output)
        )
        _report_stage(spec, STAGE_RAY_START_RUNNING)
        problem = _await_ray_start(process, spec, on_raylet_started, existing_logs)
        if not problem:
            _report_stage(spec, STAGE_ACCEPTING_WORKERS)
        if raylet_waits_for_port_files and not problem:
            problem = _await_agents(temp_dir, deadline, LimitWatch(temp_dir, spec["timeout"]))
        if not problem:
            return
        is_late = time.monotonic() >= deadline
        output.seek(0)
        output_text = output.read().decode(errors="replace").strip()
    error_lines, log_tails = _read_fatal_log_lines(temp_dir), _read_log_tails(temp_dir)
    force_stop(temp_dir)
    remove_token(temp_dir)
    error_lines += "".join(f"\n{line}" for line in DASHBOARD_FAILURE_PATTERN.findall(output_text)[:2])
    if REJECTED_SETTING_PATTERN.search(
        output_text + error_lines
    ):  # If the check confirms that Ray rejects a setting, the error has no traceback and the start is not retried.
        check_arguments(spec, preflight_result.environment, command, is_ray_running=False)
    raise RayStartFailedError(
        f"'ray start' {problem}{error_lines}\n{_get_last_lines(output_text)}{log_tails}",
        oom_kills_before,
        # Ray has time limits of its own, and reports them only as text.
        timed_out=is_late or bool(TIMEOUT_ERROR_PATTERN.search(f"{output_text}\n{error_lines}")),
    )


def _spawn_ray_start(
    spec: StartSpec, command: list[str], environment: RayEnvironment, environ: Mapping[str, str], output: IO[bytes]
) -> subprocess.Popen[bytes]:
    if launcher_argv := get_ray_launcher_argv(environment, environ):
        environ = {**environ, **build_fork_environ(spec, environ)}
    argv = [*environment.shell_state, *environment.activate, *launcher_argv, *command]
    try:
        return subprocess.Popen(
            argv, env=environ, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, start_new_session=True
        )
    except OSError as error:
        raise StartError(f"cannot run {argv[0]}: {error.strerror}") from error


def _report_stage(spec: StartSpec, stage: str) -> None:
    """Send a progress message to the controller, if it asked for progress. A lost connection is ignored."""
    if line_prefix := spec.get("stage_frame"):
        with suppress(OSError):
            write_prefixed_line(stage, line_prefix)


def _await_agents(temp_dir: str, deadline: float, limits: LimitWatch) -> str:
    """Wait until Ray's agents are ready or the raylet exits. Returns an error message on timeout, and "" otherwise.

    Jobs and runtime environments do not work until the agents are ready.
    """
    raylets = [process for process in find_session_processes(temp_dir) if process.role == "raylet"]

    def are_agents_ready_or_raylet_dead() -> bool:
        return all(agent_ports.agents_are_ready(temp_dir, raylet) or not is_alive(raylet) for raylet in raylets)

    wait_until(lambda: are_agents_ready_or_raylet_dead() or limits.is_stuck(), deadline)
    return "" if are_agents_ready_or_raylet_dead() else "succeeded, but Ray's agents were not ready in time"


def _await_ray_start(
    process: subprocess.Popen[bytes],
    spec: StartSpec,
    on_raylet_started: Callable[[Process], None],
    existing_logs: Collection[str],
) -> str:
    """Wait for `ray start` to exit. Returns an error message, or "" on success.

    `ray start` is killed early if the raylet or the GCS dies. Left running, it would wait 30 s for a dead raylet, and
    even longer for a dead GCS. Meanwhile the start holds the cluster's lock, which the repair of the head needs.
    """
    temp_dir, timeout = spec["temp_dir"], float(spec["timeout"])
    start_time = head_seen_time = time.monotonic()
    server_by_role: dict[str, Process] = {}
    missing_since_by_role: dict[str, float] = {}
    handle, limits = ProcessHandle(process.pid), LimitWatch(temp_dir, timeout)
    try:
        while not _exits_within(
            process,
            handle,
            START_POLL_INTERVAL_SECONDS
            if "raylet" in server_by_role
            else min(START_POLL_INTERVAL_SECONDS, timeout / RAYLET_POLLS_PER_TIMEOUT),
        ):
            now = time.monotonic()
            roles_with_new_logs = {
                role for log_path, role in _find_role_by_server_log(temp_dir).items() if log_path not in existing_logs
            }
            live_roles = {role for role, server in server_by_role.items() if is_alive(server)}
            if roles_with_new_logs - live_roles:
                server_by_role |= {
                    candidate.role: candidate
                    for candidate in find_session_processes(temp_dir)
                    if candidate.role in LOG_NAME_BY_SERVER_ROLE
                }
                live_roles = {role for role, server in server_by_role.items() if is_alive(server)}
                if "raylet" in live_roles:
                    on_raylet_started(server_by_role["raylet"])
            missing_since_by_role = {
                role: missing_since_by_role.get(role, now) for role in roles_with_new_logs - live_roles
            }
            for role, missing_since in missing_since_by_role.items():
                if now - missing_since >= (
                    SERVER_EXIT_GRACE_SECONDS if role in server_by_role else timeout * SERVER_SPAWN_TIMEOUT_FRACTION
                ):
                    return _abort_start(process, now - start_time, f": the {DISPLAY_NAME_BY_ROLE[role]} had ended")
            if spec["role"] == "worker" and now - head_seen_time >= HEAD_POLL_INTERVAL_SECONDS:
                if addresses.has_head_gcs_ended(spec):
                    return _abort_start(process, now - start_time, ": the head's GCS had ended")
                head_seen_time = now
            if now - start_time >= timeout or limits.is_stuck():
                return _abort_start(process, now - start_time)
    finally:
        handle.close()
    exit_status = process.wait()
    return f"ended with status {exit_status}" if exit_status else ""


def _find_role_by_server_log(temp_dir: str) -> dict[str, str]:
    """Return a dict that maps the path of each raylet or GCS log to "raylet" or "gcs".

    This includes numbered logs such as raylet.1.out, which Ray creates if several nodes share a session.
    """
    log_dirs = list_session_log_dirs(temp_dir)  # This omits other users' logs, whose servers are unrelated.
    log_glob_by_role = {role: name.replace(".", "*.") for role, name in LOG_NAME_BY_SERVER_ROLE.items()}
    return {
        str(log): role
        for log_dir in log_dirs
        for role, pattern in log_glob_by_role.items()
        for log in log_dir.glob(pattern)
    }


def _exits_within(process: subprocess.Popen[bytes], handle: ProcessHandle, seconds: float) -> bool:
    if handle.descriptor is not None:  # Popen.wait() with a timeout polls only every 50 ms
        return bool(select.select([handle.descriptor], [], [], seconds)[0])
    return wait_until(lambda: process.poll() is not None, time.monotonic() + seconds)


def _abort_start(process: subprocess.Popen[bytes], elapsed_seconds: float, reason: str = "") -> str:
    os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    return f"gave up after {elapsed_seconds:.0f} s{reason}"


def _read_fatal_log_lines(temp_dir: str) -> str:
    """Return the first fatal error line of the raylet's and the GCS's log, and any that shows a system limit.

    The whole of each log is searched, because a long stack trace follows the fatal line.
    """
    log_paths = [
        log_dir / name for log_dir in list_session_log_dirs(temp_dir)[-1:] for name in LOG_NAME_BY_SERVER_ROLE.values()
    ]
    fatal_line_matches = [
        FATAL_LOG_LINE_PATTERN.search(log.read_text(errors="replace")) for log in log_paths if log.is_file()
    ]
    lines = [*(match[0] for match in fatal_line_matches if match), find_limit_error(temp_dir)]
    return "".join(f"\n{line}" for line in lines if line)


def _read_log_tails(temp_dir: str) -> str:
    log_tails, log_dirs = "", list_session_log_dirs(temp_dir)
    for name in ("raylet.out", "gcs_server.out", "dashboard_agent.log"):
        for log in [log_dir / name for log_dir in log_dirs if (log_dir / name).is_file()][-1:]:
            log_tails += f"\n--- {log}\n{_get_last_lines(log.read_text(errors='replace'))}"
    return log_tails


def _get_last_lines(text: str) -> str:
    """Return the last lines of ``text``. Stack frames are left out, because they would hide the error message."""
    return "\n".join([line for line in text.splitlines() if not STACK_FRAME_PATTERN.search(line)][-LOG_TAIL_LINES:])
