"""Keywords that inspect nodes directly, independently of the cluster manager."""

from __future__ import annotations

import re
import shlex
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from functools import partial
from typing import Literal

from robot.api.deco import keyword

from sage_cluster import ConfigManager
from sage_harness.gaps import MANAGERS_GAP, GapError
from sage_harness.ray_processes import list_own_processes
from sage_harness.steps.drivers import NO_AUTH_ENVIRON
from sage_harness.steps.processes import assert_node_is_clean
from sage_harness.vocabulary.node_name import NodeName, require_at_least_one_node
from sage_harness.waiting import assert_value_stays, format_for_message, wait_until
from sage_lab.faults import cluster_processes
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG

DEFAULT_NODE_CHECK_TIMEOUT = timedelta(seconds=30)
RAY_START_TIMEOUT_SECONDS = 60.0
WITH_TOKEN_FROM_STDIN = ("sh", "-c", 'export RAY_AUTH_MODE=token RAY_AUTH_TOKEN="$(cat)"; exec "$@"', "sh")
"""A command that runs the rest of its command line with Ray's token, which no command line may show."""
AGENT_TIMEOUT_MESSAGE = "Timed out waiting for file"
MANUAL_START_TIMING_LABEL = "plain ray start"
RAY_SERVER_PROCESS_NAMES = ("raylet", "gcs_server")


class NodeKeywords(Component):
    """Node checks."""

    @keyword
    def run_on_node(
        self, node: NodeName, command: str, user: str = "root", timeout: timedelta = DEFAULT_NODE_CHECK_TIMEOUT
    ) -> str:
        """Runs a shell command on the node and returns its standard output, with its last newline.

        Fails if the exit status is not 0 or the command exceeds ``timeout``. ``user`` is ``root`` or ``sage``, the
        cluster's user. Long output goes to a file linked from the log.

        | ${load}= | Run On Node | worker-1 | cat /proc/loadavg | user=sage |
        """
        self.skip_if_test_would_harm_neighbours()
        return self.shell_on(node, command, user, timeout.total_seconds())

    @keyword(tags=[CHECK_TAG])
    def node_should_have_stale_session_files(self, node: NodeName) -> None:
        """Fails unless the node still has the socket files of a Ray session, but runs no cluster process.

        | Node Should Have Stale Session Files | worker-1 |
        """
        directory = shlex.quote(self.context.ray_directory(node))
        self.shell_on(node, f"test -n \"$(find -H {directory} -path '*session_*/sockets/*' | head -n 1)\"")
        processes = cluster_processes(self.context.lab, node)
        if processes:
            raise AssertionError(f"Ray's processes on {node} were {format_for_message(processes)}, should be none")

    @keyword(tags=[CHECK_TAG])
    def node_should_run_only_these_ray_processes(
        self, node: NodeName, *programs: Literal["raylet", "gcs_server"]
    ) -> None:
        """Checks which of ``raylet`` and ``gcs_server`` are running on the node.

        Fails unless the running ones are exactly those listed in ``programs``. List none to check that neither is
        running.

        | Node Should Run Only These Ray Processes | head | gcs_server | raylet |
        """
        running_programs = sorted(
            name for _, name in cluster_processes(self.context.lab, node) if name in RAY_SERVER_PROCESS_NAMES
        )
        if running_programs != sorted(programs):
            raise AssertionError(
                f"Ray's servers on {node} were {format_for_message(running_programs)}, "
                f"should be {format_for_message(sorted(programs))}"
            )

    @keyword(tags=[CHECK_TAG])
    def node_should_be_clean(self, *nodes: NodeName) -> None:
        """Fails if the cluster's user has left a process, a Ray session directory or a listening port on these nodes.

        | Node Should Be Clean | worker-1 | worker-2 |
        """
        require_at_least_one_node(nodes)
        directories = list(map(self.context.ray_directory, nodes))
        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(partial(assert_node_is_clean, self.context.lab), nodes, directories))

    @keyword(tags=[CHECK_TAG])
    def every_node_should_be_as_configured(self) -> None:
        """Fails unless each node's raylet was started with the configured CPU count and object store memory.

        Also fails unless the head listens on the configured ports. Settings that the cluster manager does not support
        are reported as "not checked".

        | Every Node Should Be As Configured |
        """
        config = self.context.cluster.config
        dashboard_dependent_port_keys = (
            ("dashboard_port", "ray_client_server_port") if config.get("head.dashboard") else ()
        )
        expected_ports = {
            str(port) for key in ("head_port", *dashboard_dependent_port_keys) if (port := config.get(f"head.{key}"))
        }
        # On a busy machine, Ray's client server listens only some seconds after the start.
        wait_until(
            "the head's ports",
            self._list_head_listening_ports,
            expected_ports.issubset,
            DEFAULT_NODE_CHECK_TIMEOUT,
            f"with {format_for_message(expected_ports)}",
        )
        head = config.get("head.host")
        for node in [head, *(worker for worker, _ in config.get_workers_ssh_hosts())]:
            raylet_command = "\n".join(list_own_processes(self.context.lab.node(node), "raylet").values())
            if node == head and self._can_check_setting("head.ray_args"):
                metrics_args = [
                    argument for argument in config.get("head.ray_args") if argument.startswith("--metrics")
                ]
                if missing_args := {*metrics_args} - {*raylet_command.split()}:
                    raise AssertionError(
                        f"the raylet of {node} was {raylet_command}, should have {format_for_message(missing_args)}"
                    )
            for resource, key in (("CPU", "num_cpus"), ("object_store_memory", "object_store_memory")):
                expected_amount = self.get_node_setting(node, key)
                if expected_amount is None or not self._can_check_setting(f"{self.get_config_section(node)}.{key}"):
                    continue
                match = re.search(rf"\b{resource},(\d+)", raylet_command)
                if not match or int(match[1]) != expected_amount:
                    raise AssertionError(
                        f"{resource} of Ray on {node} was {match and match[1]}, should be {expected_amount}"
                    )

    def _can_check_setting(self, key: str) -> bool:
        """Return whether the managers support a setting. If they do not, record it as not checked."""
        if is_ignored := self.context.is_config_key_ignored(key):
            self.context.omissions.record_missed_check(
                GapError(f"{key}, because these managers ignore it", MANAGERS_GAP)
            )
        return not is_ignored

    def _list_head_listening_ports(self) -> list[str]:
        return sorted({line.split()[3].rpartition(":")[2] for line in self.shell_on("head", "ss -Hltn").splitlines()})

    @keyword(tags=[CHECK_TAG])
    def ray_session_logs_should_be_archived(self, session: str, *nodes: NodeName) -> None:
        """Fails unless the logs of an ended Ray session are in the configured ``log_dir`` on these nodes.

        Reports "not checked" if the cluster manager does not support ``log_dir``.

        | ${session}= | Get Ray Session |
        | Stop The Cluster |
        | Ray Session Logs Should Be Archived | ${session} | head | worker-1 |
        """
        require_at_least_one_node(nodes)
        for node in nodes:
            if not self._can_check_setting(f"{self.get_config_section(node)}.log_dir"):
                continue
            directory = self.get_node_setting(node, "log_dir").replace("~", "/home/sage", 1)
            log_directory_listing = self.shell_on(node, f"ls {shlex.quote(f'{directory}/{node}/{session}')}")
            if "raylet.out" not in log_directory_listing.split():
                raise AssertionError(
                    f"the logs of {session} on {node} were {log_directory_listing.split()}, should have raylet.out"
                )

    @keyword
    def start_ray_manually(self, worker: NodeName) -> float:
        """Runs a plain ``ray start`` on a stopped worker, bypassing the cluster manager. Returns the seconds it took.

        Fails if ``ray start`` fails. The report shows this duration for comparison with the supervisor's repair times.
        Skips the test if a lab with a slowdown cannot start Ray's agents within the raylet's fixed limit, which only
        the managers work around.

        | ${seconds}= | Start Ray Manually | worker-1 |
        """
        addresses = (self.context.lab.node(node).cluster_address for node in ("head", worker))
        command = build_ray_start_command(self.context.cluster.config, worker, *addresses)
        token = self.context.cluster.head.token() if self.context.cluster.config.get("cluster.auth_token_path") else ""
        prefix = WITH_TOKEN_FROM_STDIN if token else ("env", *map("=".join, NO_AUTH_ENVIRON.items()))
        start_time = time.monotonic()
        result = self.run_on(worker, [*prefix, *command], "sage", RAY_START_TIMEOUT_SECONDS, token or None)
        elapsed_seconds = time.monotonic() - start_time
        if result.returncode:
            raylet_log = f"{self.context.ray_directory(worker)}/session_latest/logs/raylet.err"
            last_lines = self.context.lab.run(worker, ["tail", "-n", "60", raylet_log]).stdout
            if self.context.lab.slowdown > 1 and AGENT_TIMEOUT_MESSAGE in last_lines:
                raise GapError(
                    f"{worker} is too slow for a plain 'ray start': its raylet waits 15 s for its agents",
                    "slow lab",
                    fix="use a lab without a slowdown",
                )
            raise AssertionError(f"'ray start' on {worker} ended with status {result.returncode}, should be 0")
        self.context.timeline.record_duration(MANUAL_START_TIMING_LABEL, round(elapsed_seconds, 3))
        return elapsed_seconds

    @keyword(tags=[CHECK_TAG])
    def raylet_environment_variable_should_be(self, node: NodeName, name: str, value: str) -> None:
        """Fails unless one raylet runs on the node and its environment variable ``name`` has this value.

        | Raylet Environment Variable Should Be | worker-2 | CONDA_DEFAULT_ENV | sage |
        """
        pids = [pid for pid, program in cluster_processes(self.context.lab, node) if program == "raylet"]
        if len(pids) != 1:
            raise AssertionError(f"the raylets on {node} were {format_for_message(pids)}, should be one")
        environ_text = self.shell_on(node, f"tr '\\0' '\\n' < /proc/{pids[0]}/environ")
        variables = dict(line.split("=", 1) for line in environ_text.splitlines() if "=" in line)
        if variables.get(name) != value:
            raise AssertionError(f"{name} of the raylet on {node} was '{variables.get(name)}', should be '{value}'")

    @keyword(tags=[CHECK_TAG])
    def ray_should_stay_stopped_on(self, node: NodeName, lasting: timedelta) -> None:
        """Checks the node repeatedly, and fails if a raylet is running. ``lasting`` is how long to keep checking.

        | Ray Should Stay Stopped On | worker-2 | 15 s |
        """

        def list_raylet_pids() -> list[str]:
            return list(list_own_processes(self.context.lab.node(node), "raylet"))

        assert_value_stays(f"the raylets on {node}", list_raylet_pids, [], lasting)


def build_ray_start_command(config: ConfigManager, worker: str, head_address: str, worker_address: str) -> list[str]:
    """Build the argument list of a ``ray start`` command that starts a worker with its configured settings."""
    argv = [f"{config.get('remote.ray_command')}", "start", f"--address={head_address}:{config.get('head.head_port')}"]
    argv += [f"--node-ip-address={worker_address}", f"--node-name={worker}", "--disable-usage-stats"]
    argv += [f"--temp-dir={config.get('worker.temp_dir')}"]
    for option, key in (("num-cpus", "num_cpus"), ("object-store-memory", "object_store_memory")):
        if (value := config.get(f"worker.{key}")) is not None:
            argv.append(f"--{option}={value}")
    return [*argv, *config.get("worker.ray_args")]
