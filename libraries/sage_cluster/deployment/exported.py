"""Reads an installed release back from a node.

The node is not trusted. Its files stay bytes in one temporary file: none is unpacked, built or run on the controller.
"""

from __future__ import annotations

import hashlib
import shutil
import tempfile
import weakref
from collections.abc import Callable, Collection, Iterator
from functools import cached_property, partial
from pathlib import Path
from typing import IO

from pydantic import TypeAdapter

from sage_cluster.config.schema import DeployConfig
from sage_cluster.deployment.package import NODE_CONFIG_FILE_NAME, Package, SharedFiles
from sage_cluster.deployment.platform import NodePlatform
from sage_cluster.deployment.session import NodeSession
from sage_cluster.deployment.wheel import FileRange, PackageFile
from sage_cluster.errors import DeploymentError, NodeError, SshError
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.deploy.export import export
from sage_cluster.on_node.protocol import FailFastList, Manifest, NodeSpec, PythonInfo
from sage_cluster.ssh.pool import SshPool

MAX_MANIFEST_BYTES = 200_000_000


class ExportError(DeploymentError):
    """A node did not supply its copy of a release. Another node may."""


class ExportedRelease:
    """The release in ``directory`` on a node. The node is asked on first use, which may raise ExportError."""

    def __init__(self, pool: SshPool, node: RayNode, directory: str, settings: DeployConfig) -> None:
        self.directory = directory
        self._pool, self._node, self._settings = pool, node, settings
        self._ranges: dict[str, FileRange] = {}

    @property
    def platform(self) -> NodePlatform:
        return self._description[0]

    @property
    def package(self) -> Package:
        """The release without the node's configuration. A file can be read once `download` has fetched it."""
        return self._description[1]

    def download(self, digests: Collection[str]) -> None:
        """Fetch and verify the release's files with these digests. Raises DeploymentError."""
        wanted = set(digests) - self._ranges.keys()
        if not (files := {file.digest: file for file in self.package.files if file.digest in wanted}):
            return
        size = sum(file.size for file in files.values())
        try:
            offset, path = self._spool.tell(), f"/proc/self/fd/{self._spool.fileno()}"
            if size > shutil.disk_usage(self._settings.cache).free:
                raise self._make_cache_error(f"it needs {size:,} free bytes")
            self._request([(file.path, file.digest) for file in files.values()], self._spool.write, size)
            self._spool.flush()
        except OSError as error:
            raise self._make_cache_error(str(error.strerror)) from error
        for file in files.values():
            content, hasher = FileRange(path, offset, min(file.size, self._spool.tell() - offset)), hashlib.sha256()
            for chunk in content():
                hasher.update(chunk)
            if hasher.hexdigest() != file.digest:
                raise self._make_error(f"{file.path!a} has changed")
            self._ranges[file.digest], offset = content, offset + file.size

    @cached_property
    def _spool(self) -> IO[bytes]:
        Path(self._settings.cache).mkdir(parents=True, exist_ok=True)
        file = tempfile.TemporaryFile(dir=self._settings.cache)  # noqa: SIM115 - it lives as long as this object
        weakref.finalize(self, file.close)
        return file

    @cached_property
    def _description(self) -> tuple[NodePlatform, Package]:
        data = bytearray()
        facts = self._request([], data.extend, MAX_MANIFEST_BYTES)
        try:
            own, *others = TypeAdapter(FailFastList[Manifest]).validate_json(data)
        except ValueError as error:
            raise self._make_error("its manifest is damaged") from error
        if not facts or own["name"] != self.directory.partition("-")[2] or "/" in own["name"]:
            raise self._make_error("its manifest is damaged")
        shared = SharedFiles()
        if others and (links := own.get("dependencies")):
            shared = SharedFiles(links["digest"], tuple(links["links"]), self._list_files(others[0]))
        files, imports = shared.files + self._list_files(own), tuple(own["imports"])
        package = Package(own["name"], files, imports, tuple(own["entry_points"]), own["scripts"], (), shared)
        return NodePlatform.of(facts), package

    def _list_files(self, manifest: Manifest) -> tuple[PackageFile, ...]:
        return tuple(
            PackageFile(path, digest, size, is_executable, size, False, partial(_read_file, self._ranges, digest))
            for path, digest, size, is_executable in manifest["files"]
            if path != NODE_CONFIG_FILE_NAME
        )

    def _request(self, files: list[tuple[str, str]], write: Callable[[bytes], object], limit: int) -> PythonInfo | None:
        spec: NodeSpec = {**self._node.spec, "release": self.directory}
        try:
            with NodeSession(self._pool, self._node, export, spec, self._settings.timeout) as session:
                session.send({"wanted": files})
                facts = None if files else session.wait_for_python_info()
                for chunk in session.iter_data():
                    if (limit := limit - len(chunk)) < 0:
                        raise self._make_error("a file has grown")
                    write(chunk)
                return facts
        except (NodeError, SshError) as error:
            raise self._make_error(error.what) from error

    def _make_cache_error(self, problem: str) -> DeploymentError:
        return DeploymentError(
            f"the release cannot pass through this directory: {problem}",
            where=self._settings.cache,
            fix="make room, or name another directory in deploy.cache",
        )

    def _make_error(self, problem: str) -> ExportError:
        return ExportError(f"its copy cannot be read: {problem}", where=self._node.name, fix="deploy again")


def _read_file(ranges: dict[str, FileRange], digest: str) -> Iterator[bytes]:
    if digest not in ranges:
        raise ExportError("the node lost a file during the copy", fix="try again")
    return ranges[digest]()
