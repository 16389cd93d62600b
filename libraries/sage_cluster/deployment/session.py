"""Deploys a package to one node, or rolls the node back to its previous release.

A deployment queries the node, sends the missing files and activates the new release. All messages use one SSH session.
"""

from __future__ import annotations

import binascii
import hashlib
import json
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import Generic, Self, TypeVar

from sage_cli.waiting import Deadline
from sage_cluster.deployment.package import Package
from sage_cluster.deployment.wheel import TRANSFER_CHUNK_BYTES, PackageFile
from sage_cluster.errors import CommandTimeoutError, ConnectionLostError, NodeError
from sage_cluster.nodes.answers import find_answer, new_nonce, parse_answer, parse_answer_as_type
from sage_cluster.nodes.program import ANSWER_PREFIX, build_command_line, encode_request
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.deploy.deploy import deploy, rollback
from sage_cluster.on_node.deploy.export import EXPORT_CHUNK_BYTES
from sage_cluster.on_node.protocol import (
    ControllerDeployMessage,
    DeployMessage,
    DeployResponse,
    DeploySpec,
    PythonInfo,
    RollbackSpec,
)
from sage_cluster.on_node.timeouts import get_timeout_factor
from sage_cluster.ssh.pool import SshPool

PYTHON_INFO_TIMEOUT_SECONDS = 60.0
MAX_REPORTED_SENT_PATHS = 20
PROGRESS_INTERVAL_SECONDS = 1.0
HEARTBEAT_TIMEOUT_SECONDS = 12.0  # a healthy node sends a heartbeat every two seconds
MESSAGE_POLL_SECONDS = 0.5
FINAL_OUTPUT_TIMEOUT_SECONDS = 2.0
MAX_QUEUED_CHUNKS = 4096  # more than one read can return
SEND_BUFFER_BYTES = 1 << 16
"""The number of bytes to buffer before sending. Sending each message in its own SSH packet was much slower."""
RequestT = TypeVar("RequestT", bound=Mapping[str, object])
ResponseT = TypeVar("ResponseT")


class NodeDeployer:
    """Runs deployments on nodes over pooled SSH connections.

    Any method may raise SshError, or NodeError if the node reports a failure.
    """

    def __init__(self, pool: SshPool) -> None:
        self._pool = pool

    def query_python_info(self, node: RayNode) -> PythonInfo:
        """Return details of the Python installation that Ray uses on a node."""
        with self.open_session(node, releases_to_keep=0, timeout=PYTHON_INFO_TIMEOUT_SECONDS, dry_run=True) as session:
            return session.wait_for_python_info()

    def open_session(
        self, node: RayNode, *, releases_to_keep: int, timeout: float, dry_run: bool = False
    ) -> NodeSession[DeployResponse]:
        """Open a deployment session, and wait for the node to report details of its Python installation.

        The node then waits for a package. The caller must pass the session to `deploy` or close it.
        """
        spec: DeploySpec = {**node.spec, "keep": releases_to_keep, "dry_run": dry_run, "timeout": timeout}
        query_timeout = PYTHON_INFO_TIMEOUT_SECONDS * get_timeout_factor(node.spec)
        with ExitStack() as cleanup_on_error:
            session = cleanup_on_error.enter_context(NodeSession(self._pool, node, deploy, spec, query_timeout))
            session.wait_for_python_info()
            cleanup_on_error.pop_all()
        return session

    def rollback(self, node: RayNode, timeout: float, operation_id: str) -> DeployResponse:
        """Switch a node back to its previous release.

        Repeating the call with the same ``operation_id`` does not roll back any further.
        """
        spec: RollbackSpec = {**node.spec, "timeout": timeout, "operation_id": operation_id}
        with NodeSession(self._pool, node, rollback, spec, timeout) as session:
            return session.activate_release()

    def deploy(
        self,
        session: NodeSession[DeployResponse],
        package: Package,
        *,
        timeout: float,
        report: Callable[[str], None],
        dry_run: bool = False,
        switch: bool = True,
    ) -> Mapping[str, object]:
        """Send a package's missing files to a node, then install, test and activate the release.

        Return the node's response with five more keys. ``package`` is the package's name. ``sent`` lists up to
        MAX_REPORTED_SENT_PATHS of the sent paths. ``files_sent``, ``files_skipped`` and ``bytes_sent`` are counts.
        Bytes are counted after compression.

        If ``dry_run`` is true, the missing files are only counted, and ``bytes_sent`` is their uncompressed size. If
        ``switch`` is false, the release is installed beside the current one.
        """
        with session:
            session.reset_timeout(timeout)
            missing_digests = session.query_missing_file_digests(package)
            wanted = set(missing_digests)
            missing_files = [file for file in package.files if file.digest in wanted] if wanted else []
            files_by_digest = {file.digest: file for file in reversed(missing_files)}
            missing_files_by_digest = {
                digest: files_by_digest[digest] for digest in missing_digests if digest in files_by_digest
            }
            missing_paths = {file.path for file in missing_files}
            transfer_details: dict[str, object] = {
                "package": package.name,
                "files_sent": len(missing_paths),
                "files_skipped": len(package.files) - len(missing_paths),
                "sent": sorted(missing_paths)[:MAX_REPORTED_SENT_PATHS],
            }
            if dry_run:
                return {
                    **session.wait_for_response(),
                    **transfer_details,
                    "bytes_sent": sum(file.size for file in missing_files_by_digest.values()),
                }
            session.bytes_sent = 0
            if missing_files_by_digest:
                _send_files(session, list(missing_files_by_digest.values()), report)
            transfer_details["bytes_sent"] = session.bytes_sent
            report("installing" if missing_files_by_digest else "checking")
            return {**session.activate_release(switch=switch), **transfer_details}


class NodeSession(Generic[ResponseT]):
    """Runs a command on a node over SSH and exchanges messages with it. Use the session in a ``with`` statement.

    Methods raise NodeError if the node reports a failure, and ConnectionLostError if its heartbeats stop. They raise
    CommandTimeoutError after ``timeout`` seconds.
    """

    def __init__(
        self,
        pool: SshPool,
        node: RayNode,
        node_function: Callable[[RequestT], ResponseT],
        spec: RequestT,
        timeout: float,
    ) -> None:
        self._pool = pool
        self._node = node
        self.reset_timeout(timeout)
        self._heartbeat_deadline = Deadline(HEARTBEAT_TIMEOUT_SECONDS)
        self._python_info: PythonInfo | None = None
        self._missing_digests: list[str] | None = None
        self._needs_manifest = False
        self._data: list[str] = []
        self._is_ready_to_activate = False
        self._final_response: ResponseT | None = None
        self._node_function = node_function
        self._answer_nonce, self._message_nonce = new_nonce(), new_nonce()
        request = {**spec, "env": {}, "message_frame": f"{ANSWER_PREFIX}{self._message_nonce}"}
        argv = build_command_line(node.spec["pythons"], node_function, request, self._answer_nonce)
        self._stream = pool.start_stream(node.target, argv, ANSWER_PREFIX)
        with suppress(ConnectionLostError):  # the first read reports why the program has ended
            self._stream.send(encode_request(node_function, request, self._stream.first_line))
        self._send_buffer = bytearray()
        self.bytes_sent = 0
        self.send({"begin": True, "env": node.spec["env"]})

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _exc_type: object, error: object, _traceback: object) -> None:
        self._stream.close()
        if isinstance(error, ConnectionLostError):
            self._pool.disconnect(self._node.target)

    def reset_timeout(self, timeout: float) -> None:
        """Reset the deadline to ``timeout`` seconds from now."""
        self._timeout = timeout
        self._deadline = Deadline(timeout)

    def send(self, message: ControllerDeployMessage) -> None:
        """Queue a JSON message for the node. The queue is flushed when it is full, and before each read."""
        self.write(f"{json.dumps(message)}\n".encode())

    def write(self, data: bytes) -> None:
        """Queue raw bytes for the node, such as the file content that follows a header message."""
        self.bytes_sent += len(data)
        self._send_buffer += data
        if len(self._send_buffer) >= SEND_BUFFER_BYTES:
            self.flush()

    def wait_for_python_info(self) -> PythonInfo:
        """Wait for the node to report details of its Python installation, and return them."""
        while self._python_info is None:
            self._read_messages()
        return self._python_info

    def query_missing_file_digests(self, package: Package) -> list[str]:
        """Ask the node which of the package's files it lacks, and return their digests.

        To save traffic, only hashes of the manifests are sent at first. The node requests each manifest if needed.
        """
        manifest = json.dumps(package.manifest_without_dependencies()).encode()
        digest = package.dependencies.digest
        self.send({"manifest_digest": hashlib.sha256(manifest).hexdigest(), "dependencies_digest": digest})
        while self._missing_digests is None:
            self._read_messages()
            if self._needs_manifest:
                data, manifest, self._needs_manifest = manifest or package.dependencies.manifest_json, b"", False
                self.send({"length": len(data)})
                for start in range(0, len(data), TRANSFER_CHUNK_BYTES):
                    self.write(data[start : start + TRANSFER_CHUNK_BYTES])
        return self._missing_digests

    def wait_until_ready_to_activate(self) -> bool:
        """Wait until the node has tested the release and is ready to activate it.

        Return False if the remote command ends before that.
        """
        while not self._is_ready_to_activate and self._final_response is None:
            self._read_messages()
        return self._is_ready_to_activate

    def activate_release(self, *, switch: bool = True) -> ResponseT:
        """Wait until the node has tested the release, tell the node to activate it, and return the final response.

        If the remote command ends before the release is ready, no activation request is sent, and the command's
        response is returned.
        """
        if self.wait_until_ready_to_activate():
            self.send({"switch": switch})
        return self.wait_for_response()

    def wait_for_response(self) -> ResponseT:
        while self._final_response is None:
            self._read_messages()
        return self._final_response

    def iter_data(self) -> Iterator[bytes]:
        """Yield the bytes that the node exports, until its command ends. Raises CommandTimeoutError or NodeError."""
        while self._data or self._final_response is None:
            if self._deadline.has_expired():
                raise self._make_timeout_error()
            if not self._data:
                self._read_messages()
                continue
            try:
                yield zlib.decompressobj().decompress(binascii.a2b_base64(self._data.pop(0)), EXPORT_CHUNK_BYTES)
            except (ValueError, zlib.error) as error:
                raise NodeError("the node sent damaged data", where=self._node.name, fix="try again") from error

    def flush(self) -> None:
        """Send all buffered data. Raises CommandTimeoutError, ConnectionLostError, NodeError."""
        if not self._send_buffer:
            return
        if self._deadline.has_expired():
            raise self._make_timeout_error()
        data, self._send_buffer = bytes(self._send_buffer), bytearray()
        try:
            self._stream.upload(data, self._deadline, HEARTBEAT_TIMEOUT_SECONDS)
        except ConnectionLostError:
            self._read_final_output()
            raise

    def _read_messages(self) -> None:
        """Process any messages from the node. Other output, such as that of login scripts, is ignored."""
        self.flush()
        lines = self._stream.read_lines(MESSAGE_POLL_SECONDS)
        if lines:
            self._heartbeat_deadline = Deadline(HEARTBEAT_TIMEOUT_SECONDS)
        elif self._heartbeat_deadline.has_expired():
            raise ConnectionLostError(
                f"the node sent no heartbeat for {HEARTBEAT_TIMEOUT_SECONDS:g} s",
                where=self._node.name,
                fix="check that the node is up and reachable, then try again: what arrived is kept",
                timed_out=True,
            )
        elif self._deadline.has_expired():
            raise self._make_timeout_error()
        for line in lines:
            if (answer := find_answer(line, self._answer_nonce)) is not None:
                self._final_response = parse_answer(self._node_function, answer, self._node.name)
            elif (answer := find_answer(line, self._message_nonce)) is not None:
                message: DeployMessage = parse_answer_as_type(DeployMessage, answer, self._node.name)
                if "facts" in message:
                    self._python_info = message["facts"]
                if "data" in message and len(self._data) < MAX_QUEUED_CHUNKS:
                    self._data.append(message["data"])
                if "lacking" in message:
                    self._missing_digests = message["lacking"]
                self._needs_manifest |= "needs_manifest" in message
                self._is_ready_to_activate |= "ready" in message

    def _read_final_output(self) -> None:
        """Read the last messages after the node's command has ended. Raises NodeError if they report an error."""
        deadline = Deadline(FINAL_OUTPUT_TIMEOUT_SECONDS)
        while not deadline.has_expired():
            try:
                self._read_messages()
            except ConnectionLostError:
                return

    def _make_timeout_error(self) -> CommandTimeoutError:
        return CommandTimeoutError(
            f"the deployment did not end within {self._timeout:g} s",
            where=self._node.name,
            fix="try again: what arrived is kept; or allow more time (deploy.timeout)",
        )


def _send_files(
    session: NodeSession[DeployResponse], files: Sequence[PackageFile], report: Callable[[str], None]
) -> None:
    """Send files to a node and report progress. Files from wheels are sent without being decompressed."""
    total_bytes = sum(file.transfer_size for file in files)
    files_sent, bytes_sent, next_report_deadline = 0, 0, Deadline(PROGRESS_INTERVAL_SECONDS)
    report(f"sending {len(files)} files, {total_bytes:,} bytes")
    try:
        for file in files:
            session.send({"blob": file.digest, "deflated": file.is_deflated, "length": file.transfer_size})
            for chunk in file.iter_chunks():
                session.write(chunk)
                bytes_sent += len(chunk)
                if next_report_deadline.has_expired():
                    next_report_deadline = Deadline(PROGRESS_INTERVAL_SECONDS)
                    report(f"sent {bytes_sent * 100 // total_bytes} %")
            files_sent += 1
        session.flush()
    except ConnectionLostError as error:
        error.what += f"; {files_sent} of {len(files)} files had been sent, and those that arrived are not sent again"
        raise
