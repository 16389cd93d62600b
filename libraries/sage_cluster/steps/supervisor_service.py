"""Installs and uninstalls the supervisor as a systemd service, either on this machine or on the head."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
import time
import zlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

import yaml

from sage_cli.formats import FORMAT_VERSION, FORMAT_VERSION_KEY
from sage_cluster.config.schema import RAY_KEEPALIVE_SECONDS
from sage_cluster.config.workers import to_path_safe_name
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import FORMER_HEAD_KEY_PREFIX, SUPERVISOR_CONFIG_DIGEST_KEY
from sage_cluster.deployment.own_package import build_sage_cluster_package
from sage_cluster.deployment.package import remove_local_paths
from sage_cluster.deployment.platform import NodePlatform
from sage_cluster.deployment.session import NodeDeployer
from sage_cluster.errors import NodeError, SageError
from sage_cluster.model import NodeResult, NodeState
from sage_cluster.nodes.spec import RayNode, get_head_node, get_head_node_at_address, get_worker_nodes
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.protocol import AuthorizedKeysSpec, ServiceResponse, ServiceSpec
from sage_cluster.on_node.system import supervisor_home as home
from sage_cluster.on_node.system import systemd
from sage_cluster.on_node.system.authorized_keys import authorize
from sage_cluster.parallel import run_on_nodes
from sage_cluster.state.auth_token import read_or_create_token
from sage_cluster.steps.declared_work import load_declared_workloads
from sage_cluster.supervisor_process import START_TIMEOUT_SECONDS, SupervisorProcess
from sage_cluster.waiting import wait_until

LOCAL_MACHINE_LABEL = "this machine"
SUPERVISOR_RELEASES_TO_KEEP = 2
UNREACHABLE_STATES = (NodeState.UNREACHABLE, NodeState.CUT_OFF)
ResultT = TypeVar("ResultT")


class LocalService:
    """Manages the supervisor's systemd service on this machine.

    The service uses the operator's own configuration file, SSH key and PATH.
    """

    def __init__(self, context: ClusterContext) -> None:
        self._config = context.config
        config_path = context.config.path.resolve()
        # systemd's own PATH lacks ~/.local/bin and the like, where a ProxyCommand or an on_event program may be.
        env_assignments = [f"{name}={os.environ[name]}" for name in ("PATH", "PYTHONPATH") if os.environ.get(name)]
        self._base_command = [
            "env",
            *env_assignments,
            sys.executable,
            "-P",
            "-m",
            "sage_cluster.cli",
            "--config",
            str(config_path),
        ]
        self._systemd_unit_name = _make_systemd_unit_name(config_path.stem, str(config_path))

    def install(self) -> list[NodeResult]:
        """Install and start the service. Raises NodeError."""
        start_time, supervisor_process = time.monotonic(), SupervisorProcess(self._config.path)
        _call_or_raise_node_error(systemd.ensure_services_start_at_boot)
        env_without_ssh_agent = {name: value for name, value in os.environ.items() if name != "SSH_AUTH_SOCK"}
        argv = [*self._base_command, "status", "--json"]
        result = subprocess.run(
            argv, env=env_without_ssh_agent, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )
        _check_nodes_reachable(
            result.stdout,
            result.stderr,
            LOCAL_MACHINE_LABEL,
            "a service has no SSH agent: set ssh.key_path to a key without a passphrase, or use --on head",
            [self._config.load().head.host],
        )
        view_logs_command = _call_or_raise_node_error(
            lambda: systemd.install_unit(self._systemd_unit_name, [*self._base_command, "supervise", "--service"])
        )
        if not supervisor_process.is_service():
            supervisor_process.end()
        if not wait_until(supervisor_process.is_service, START_TIMEOUT_SECONDS):
            raise NodeError(
                "the service was installed, but does not supervise",
                where=LOCAL_MACHINE_LABEL,
                fix=f"see why: {view_logs_command}",
            )
        return [
            NodeResult(
                LOCAL_MACHINE_LABEL,
                True,
                "installed",
                time.monotonic() - start_time,
                details={"unit": self._systemd_unit_name, "log": view_logs_command},
            )
        ]

    def uninstall(self) -> list[NodeResult]:
        """Remove the systemd service. Return an empty list if it was not installed. Raises NodeError."""
        return (
            [NodeResult(LOCAL_MACHINE_LABEL, True, "uninstalled")]
            if _call_or_raise_node_error(lambda: systemd.remove_unit(self._systemd_unit_name))
            else []
        )


class HeadService:
    """Manages the supervisor's systemd service on the head.

    The service has its own SSH key, and its own copies of sage-cluster and the configuration. Callers must hold the
    cluster's lock. The methods raise NodeError, SshError or DeploymentError.
    """

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._coordinator = context.coordinator
        self._nodes = context.nodes

    def install(self) -> list[NodeResult]:
        """Install or upgrade the service. If a new installation fails, the service's SSH key is revoked."""
        was_installed, start_time = bool(self._coordinator.intent.value(SUPERVISOR_CONFIG_DIGEST_KEY)), time.monotonic()
        service_info = self._call_on_head(home.prepare_home)
        try:
            self._deploy_supervisor(service_info["directory"])
            results = self._authorize_key_and_upload_config(service_info)
            self._check_head_reaches_nodes(
                service_info["directory"], [result.name for result in results if result.success]
            )
            view_logs_command = self._call_on_head(home.start_service)["done"]
        except SageError:
            if not was_installed:
                self.uninstall()
            raise
        details = {
            "unit": _make_head_service_name(self._head),
            "log": view_logs_command,
            "directory": service_info["directory"],
        }
        return [
            replace(results[0], phase="installed", elapsed=time.monotonic() - start_time, details=details),
            *results[1:],
        ]

    def update_config_if_outdated(self) -> list[NodeResult]:
        """Update the installed service's configuration if it is outdated.

        Returns a result for each node on which the update failed.
        """
        if self._coordinator.intent.value(SUPERVISOR_CONFIG_DIGEST_KEY) in ("", self._compute_config_digest()):
            return []
        return [
            result
            for result in self._authorize_key_and_upload_config(self._call_on_head(home.prepare_home))
            if not result.success
        ]

    def revoke_key(self, nodes: Sequence[RayNode]) -> tuple[NodeResult, ...]:
        """Revoke the service's SSH key on the given nodes."""
        return self._update_authorized_keys(nodes, "", "revoking its key", "key revoked")

    def uninstall(self) -> list[NodeResult]:
        """Remove the service, and revoke its SSH key on every node."""
        config = self._context.config.load()
        removal_results = run_on_nodes(
            self._context,
            [self._head],
            lambda _: self._call_on_head(home.remove_service),
            running_phase="uninstalling",
            success_phase="uninstalled",
        )
        head_result, *worker_results = self.revoke_key([self._head, *get_worker_nodes(config)])
        if removal_results[0].success:
            self._coordinator.record_intent({SUPERVISOR_CONFIG_DIGEST_KEY: ""})
        return [removal_results[0] if head_result.success else head_result, *worker_results]

    @property
    def _head(self) -> RayNode:
        return get_head_node(self._context.config.load())

    def _call_on_head(
        self, command: Callable[[ServiceSpec], ResultT], files: Mapping[str, str] | None = None
    ) -> ResultT:
        return _call_on(self._context, self._head, command, files)

    def _deploy_supervisor(self, directory: str) -> None:
        head, settings, deployer = self._head, self._context.config.load().deploy, NodeDeployer(self._context.pool)
        self._context.report(head.name, "packaging the supervisor")
        package = build_sage_cluster_package(NodePlatform.of(deployer.query_python_info(head)), settings)
        head_with_service_home = replace(head, spec={**head.spec, "sage_home": directory})
        with deployer.open_session(
            head_with_service_home, releases_to_keep=SUPERVISOR_RELEASES_TO_KEEP, timeout=settings.timeout
        ) as session:
            deployer.deploy(
                session, package, timeout=settings.timeout, report=lambda text: self._context.report(head.name, text)
            )

    def _authorize_key_and_upload_config(self, service_info: ServiceResponse) -> tuple[NodeResult, ...]:
        config, directory = self._context.config.load(), service_info["directory"]
        nodes = [self._head, *get_worker_nodes(config)]
        results = self._update_authorized_keys(nodes, service_info["key"], "authorising its key", "key authorised")
        if not results[0].success:
            raise NodeError(results[0].error, timed_out=results[0].error_kind == "timeout")
        config_data = self._build_config_data()
        ssh_paths = {
            "key_path": f"{directory}/{home.SSH_KEY_FILE_NAME}",
            "known_hosts": f"{directory}/{home.KNOWN_HOSTS_FILE_NAME}",
        }
        user = self._context.pool.get_connection(self._head.target).user
        config_data["ssh"] = {"user": user, **(config_data.get("ssh") or {}), **ssh_paths, "host_keys": "strict"}
        if config.cluster.auth_token_path:
            config_data["cluster"] = {
                **(config_data.get("cluster") or {}),
                "auth_token_path": f"{directory}/{home.TOKEN_FILE_NAME}",
            }
        known_hosts_text = "".join(result.details["known_host"] for result in results if result.success)
        files = {
            home.CONFIG_FILE_NAME: yaml.safe_dump(config_data, sort_keys=False),
            home.KNOWN_HOSTS_FILE_NAME: known_hosts_text,
            home.TOKEN_FILE_NAME: self._get_token(),
        }
        self._call_on_head(home.configure_home, files)
        all_succeeded = all(result.success for result in results)
        self._coordinator.record_intent(
            {SUPERVISOR_CONFIG_DIGEST_KEY: self._compute_config_digest() if all_succeeded else "incomplete"}
        )
        return results

    def _update_authorized_keys(
        self, nodes: Sequence[RayNode], public_key: str, running_phase: str, success_phase: str
    ) -> tuple[NodeResult, ...]:
        config = self._context.config.load()
        former_head_hosts = [
            name.removeprefix(FORMER_HEAD_KEY_PREFIX)
            for name in self._coordinator.intent.entries
            if name.startswith(FORMER_HEAD_KEY_PREFIX)
        ]
        systemd_unit_names = [
            _make_head_service_name(head)
            for head in (
                self._head,
                *(get_head_node_at_address(config, host, config.head.ssh_port) for host in former_head_hosts),
            )
        ]

        def update_keys(node: RayNode) -> Mapping[str, object]:
            spec: AuthorizedKeysSpec = {**node.spec, "env": {}, "key": public_key, "revoke": systemd_unit_names}
            self._nodes.call(node, authorize, spec, node.spec["answer_timeout"])
            return {"known_host": f"{node.target} {self._context.pool.get_connection(node.target).host_key}\n"}

        return run_on_nodes(self._context, nodes, update_keys, running_phase=running_phase, success_phase=success_phase)

    def _check_head_reaches_nodes(self, directory: str, nodes: Iterable[str]) -> None:
        head = self._head
        argv = [
            f"{directory}/{home.EXECUTABLE_SUBPATH}",
            "--config",
            f"{directory}/{home.CONFIG_FILE_NAME}",
            "status",
            "--json",
        ]
        result = self._context.pool.run(
            head.target, argv, timeout=START_TIMEOUT_SECONDS + 2 * head.spec["answer_timeout"]
        )
        fix = "name the nodes as the head knows them (your ~/.ssh/config is not copied), and let it reach their sshd"
        _check_nodes_reachable(result.stdout, result.stderr, head.name, fix, nodes)

    def _build_config_data(self) -> dict[str, Any]:
        shared_config = self._context.config
        config_data = remove_local_paths(shared_config.load_as_dict())
        # The service may run an earlier release, which has other defaults, and refuses a newer format.
        if (keepalive := shared_config.load().cluster.keepalive) != RAY_KEEPALIVE_SECONDS:
            config_data["cluster"] = {**(config_data.get("cluster") or {}), "keepalive": keepalive}
        if config_data.get(FORMAT_VERSION_KEY):
            config_data[FORMAT_VERSION_KEY] = min(config_data[FORMAT_VERSION_KEY], FORMAT_VERSION)
        if shared_config.load().work.has_apps_or_jobs:
            config_data["work"] = {
                **load_declared_workloads(shared_config),
                "timeout": shared_config.load().work.timeout,
            }
        return config_data

    def _get_token(self) -> str:
        head = self._head
        self._nodes.download_token_if_missing(head)
        return read_or_create_token(Path(head.auth_token_path)) if head.auth_token_path else ""

    def _compute_config_digest(self) -> str:
        return hashlib.sha256(
            json.dumps([self._build_config_data(), self._get_token()], default=str).encode()
        ).hexdigest()[:8]


def remove_service_from(context: ClusterContext, head: RayNode) -> None:
    """Remove the supervisor's service, key and configuration from a former head. Raises NodeError or SshError."""
    _call_on(context, head, home.remove_service)


def _call_on(
    context: ClusterContext,
    head: RayNode,
    command: Callable[[ServiceSpec], ResultT],
    files: Mapping[str, str] | None = None,
) -> ResultT:
    spec: ServiceSpec = {**head.spec, "env": dict(files or {}), "unit": _make_head_service_name(head)}
    return context.nodes.call(head, command, spec, 2 * systemd.COMMAND_TIMEOUT_SECONDS + head.spec["answer_timeout"])


def _make_head_service_name(head: RayNode) -> str:
    return _make_systemd_unit_name(head.name, f"{head.name} {head.spec['temp_dir']}")


def _make_systemd_unit_name(label: str, text_to_hash: str) -> str:
    safe_label = "".join(
        character if character.isascii() and character.isalnum() else "-" for character in to_path_safe_name(label)
    )
    return f"sage-supervisor-{safe_label}-{zlib.crc32(os.fsencode(text_to_hash)):08x}.service"


def _call_or_raise_node_error(work: Callable[[], ResultT]) -> ResultT:
    try:
        return work()
    except CannotError as error:
        raise NodeError(str(error), where=LOCAL_MACHINE_LABEL) from error


def _check_nodes_reachable(output: str, error_output: str, where: str, fix: str, node_names: Iterable[str]) -> None:
    """Raise NodeError unless the supervisor's systemd service can reach the given nodes.

    ``output`` and ``error_output`` come from running `sage-cluster status --json` in the service's environment.
    ``where`` and ``fix`` are passed to the error.
    """
    try:
        status = json.JSONDecoder().raw_decode(output[output.index("{") :])[0]
        problem_by_node = {
            node["name"]: node["problem"]
            for node in (status["head"], *status["workers"])
            if node["state"] in UNREACHABLE_STATES
        }
    except (ValueError, KeyError, TypeError) as error:
        reason = (error_output or output).strip()[-1000:]
        raise NodeError(f"sage-cluster does not work as a service: {reason}", where=where, fix=fix) from error
    if problem := next((problem_by_node[name] for name in node_names if name in problem_by_node), ""):
        raise NodeError(f"the service would not reach {problem.splitlines()[0]}", where=where, fix=fix)
