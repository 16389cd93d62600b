"""Manages the Python and Ray environments on one node by running `node.sh` over SSH."""

from __future__ import annotations

import re
import zlib
from base64 import b64encode
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path

from sage_cli.waiting import Deadline
from sage_cluster.config.environment import ANY_ENVIRONMENT_PATTERN
from sage_cluster.context import ClusterContext
from sage_cluster.errors import CommandTimeoutError, ConnectionLostError, NodeError, SshError
from sage_cluster.nodes.container import RUN_BASE64_SCRIPT_COMMAND
from sage_cluster.nodes.program import ANSWER_PREFIX
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.deploy.retired_code import delete_retired_code
from sage_cluster.on_node.protocol import NodeSpec
from sage_cluster.provisioning.environments.lock import Platform
from sage_cluster.ssh.text import escape_control_characters

SCRIPT = files(__package__).joinpath("node.sh").read_bytes()
UPLOAD_CHUNK_BYTES = 1 << 18
PEAK_DISK_TO_PACKAGE_SIZE_RATIO = 5
"""The peak disk space of an installation, as a multiple of the size of its packages."""
PROGRESS_INTERVAL_SECONDS = 2.0


@dataclass(frozen=True)
class InstallationState:
    """The installation state of an environment on a node.

    ``received_files`` names the packages that already arrived during an earlier, interrupted transfer.
    """

    platform: Platform
    is_installed: bool
    received_files: frozenset[str]
    free_bytes: int


class NodeEnvironment:
    """A Python and Ray environment on one node. Any method may raise NodeError or SshError."""

    def __init__(self, context: ClusterContext, node: RayNode, name: str) -> None:
        self._context, self._node, self._name = context, node, name
        self._sage_home = re.sub(f"/environments/{ANY_ENVIRONMENT_PATTERN}$", "", node.spec["sage_home"])

    def query_installation_state(self) -> InstallationState:
        """Return the node's platform and installation state. Raises NodeError if the node is not supported."""
        node = self._node
        if node.spec.get("needs_mark"):  # the probe verifies that the machine belongs to this cluster
            self._context.nodes.probe(node)
        node_info = self._run_script_function("inspect", is_query=True)
        platform = Platform.for_node(
            node.name, node_info.get("machine", ""), node_info.get("libc") or "an unknown C library"
        )
        if node_info.get("installed", platform.machine) != platform.machine:
            raise NodeError(
                f"{self._sage_home} is shared with a node that has another processor",
                where=node.name,
                fix="give each node its own directory: sage_home: ~/.sage/{name}",
            )
        free_space_match = re.fullmatch(r"(\d{1,20}) (\d{1,20})", node_info.get("free", ""))
        free_bytes = int(free_space_match[1]) * int(free_space_match[2]) if free_space_match else 0
        received_files = frozenset(node_info.get("received", "").split())
        return InstallationState(platform, "installed" in node_info, received_files, free_bytes)

    def install(self, digest_by_path: Mapping[Path, str], state: InstallationState) -> None:
        """Send the missing packages to the node, install them, and check that Ray can be imported.

        Raises NodeError if the node does not have enough disk space.
        """
        missing_digest_by_path = {
            path: digest for path, digest in digest_by_path.items() if path.name not in state.received_files
        }
        required_free_bytes = (PEAK_DISK_TO_PACKAGE_SIZE_RATIO - 1) * _sum_file_sizes(digest_by_path) + _sum_file_sizes(
            missing_digest_by_path
        )
        if state.free_bytes < required_free_bytes:
            raise NodeError(
                f"Python and Ray need {required_free_bytes >> 20} MiB in {self._sage_home}, "
                f"but {state.free_bytes >> 20} MiB are free",
                where=self._node.name,
                fix="make room, or name another directory in sage_home",
            )
        try:
            self._run_script_function(
                "receive", str(len(missing_digest_by_path)), stdin=self._stream_packages(missing_digest_by_path)
            )
        except ConnectionLostError as error:
            error.what += "; the packages that have arrived are kept"
            raise
        self._context.report(self._node.name, "unpacking Python and Ray")
        self._run_script_function("install", state.platform.machine, *(path.name for path in digest_by_path))

    def activate(self, previous_environment: str) -> None:
        """Point the ``current`` symlink at this environment.

        Unused environments are deleted, except for the one named ``previous_environment``.
        """
        if "retired" in self._run_script_function("activate", previous_environment):
            spec: NodeSpec = {**self._node.spec, "env": {}, "sage_home": self._sage_home}
            with suppress(NodeError, SshError):  # the next activation tries again
                self._context.nodes.call(
                    self._node, delete_retired_code, spec, self._context.config.load().deploy.timeout
                )

    def _stream_packages(self, digest_by_path: Mapping[Path, str]) -> Iterator[bytes]:
        total_bytes, bytes_sent, next_report_deadline = _sum_file_sizes(digest_by_path), 0, Deadline(0)
        for path, digest in digest_by_path.items():
            yield f"{path.stat().st_size} {digest} {path.name}\n".encode()
            with path.open("rb") as file:
                while chunk := file.read(UPLOAD_CHUNK_BYTES):
                    if next_report_deadline.has_expired():
                        next_report_deadline = Deadline(PROGRESS_INTERVAL_SECONDS)
                        self._context.report(
                            self._node.name, f"sending {total_bytes >> 20} MiB: {100 * bytes_sent // total_bytes} %"
                        )
                    bytes_sent += len(chunk)
                    yield chunk

    def _run_script_function(
        self, function_name: str, *arguments: str, stdin: Iterable[bytes] = (), is_query: bool = False
    ) -> dict[str, str]:
        node, base64_script = self._node, b64encode(SCRIPT).decode()
        node_identity_checksum = zlib.crc32(f"{node.name} {node.spec['temp_dir']}".encode())
        argv = [
            "sh",
            "-c",
            RUN_BASE64_SCRIPT_COMMAND,
            base64_script,
            function_name,
            self._sage_home,
            f"{node_identity_checksum:08x}",
            self._name,
            *arguments,
        ]
        timeout = node.spec["answer_timeout"] if is_query else self._context.config.load().deploy.timeout
        timeout_config_key = "cluster.answer_timeout" if is_query else "deploy.timeout"
        try:
            result = self._context.pool.run(node.target, argv, timeout=timeout, stdin=stdin)
        except CommandTimeoutError as error:
            raise CommandTimeoutError(
                f"the step '{function_name}' for Python and Ray did not end within {timeout:g} s",
                where=node.name,
                fix=f"check the node and its link, then try again; a slow one needs a longer {timeout_config_key}",
            ) from error
        output_fields = {
            key: escape_control_characters(value)
            for key, value in re.findall(rf"^{ANSWER_PREFIX}(\w+)=(.*)", result.stdout, re.MULTILINE)
        }
        if function_name not in output_fields:
            raise NodeError(
                f"Python and Ray cannot be installed in {self._sage_home}: "
                f"{escape_control_characters(result.stderr.strip()[-1500:])}",
                where=node.name,
                fix="correct that, or name another directory in sage_home, then try again",
            )
        return output_fields


def _sum_file_sizes(paths: Iterable[Path]) -> int:
    return sum(path.stat().st_size for path in paths)
