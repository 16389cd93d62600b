"""Sends the bundle and a request to the lab's head, and fetches the coverage that the request has left there."""

from __future__ import annotations

import io
import json
import math
import shlex
import subprocess
import tarfile
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from sage_cluster.config.schema import Config
from sage_harness.managers.sage.source import AdapterError

DIRECTORY = "judged"
"""The bundle's place in the head's home directory, and SAGE's own home."""
PROGRAMS = "/opt/conda/envs/sage/bin"
SSH_FAILURE_STATUS = 255
_IS_MADE_BY_LAB = "grep -qs stand-in /opt/conda/etc/profile.d/conda.sh"


class Head:
    """The head of the lab that ``config`` describes."""

    def __init__(self, config: Config, bundle: Path, coverage_directory: Path) -> None:
        self._config, self._bundle, self._coverage_directory = config, bundle, coverage_directory

    def call(self, action: str, arguments: Sequence[str], workers: Sequence[str], new_nodes: Sequence[str]) -> int:
        """Run a request of `on_head`, with these workers in SAGE's file. Return its status, or raise AdapterError."""
        head = self._config.head.host
        for node in dict.fromkeys([head, *workers, *new_nodes]):
            if self._ssh(node, _IS_MADE_BY_LAB, stderr=subprocess.DEVNULL).returncode not in {0, SSH_FAILURE_STATUS}:
                raise AdapterError(f"SAGE runs only on nodes that the lab has made; {node} is none")
        request = {"action": action, "arguments": arguments, "settings": self._make_settings(workers)}
        self._upload({"request.json": json.dumps(request).encode()}, has_project="deploy" in arguments)
        environment = "HOME=$PWD PATH=$PWD/bin:$PATH RAY_AUTH_MODE=disabled"
        try:
            return self._ssh(head, f"cd {DIRECTORY} && {environment} {PROGRAMS}/python on_head.py").returncode
        finally:
            command = f"cd {DIRECTORY} && rm -f key && cat .coverage && rm .coverage"
            if data := self._ssh(head, command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL).stdout:
                self._coverage_directory.mkdir(parents=True, exist_ok=True)
                (self._coverage_directory / f".coverage.{uuid.uuid4().hex}").write_bytes(data)

    def _make_settings(self, workers: Sequence[str]) -> dict[str, Any]:
        head, ray = self._config.head, f"{PROGRAMS}/ray"
        return {
            "head": {
                **head.model_dump(include={"host", "head_port", "dashboard_port", "dashboard_host", "temp_dir"}),
                "conda_env": head.conda_env or "sage",
                "ray_command": ray,
            },
            "worker": {"temp_dir": self._config.worker.temp_dir},
            "ssh": {
                "user": self._config.ssh.user,
                "key_path": "~/key",
                "connect_timeout": math.ceil(self._config.ssh.connect_timeout),
                "workers": [{"host": host, "port": 22} for host in workers],
            },
            "remote": {"ray_command": ray, "conda_env": self._config.remote.conda_env or "sage"},
        }

    def _upload(self, files: Mapping[str, bytes], *, has_project: bool) -> None:
        """Send these files and the key. The bundle goes with them unless the head has this very one."""
        head, marker = self._config.head.host, f"bundle-{self._bundle.stat().st_mtime_ns}"
        has_bundle = not self._ssh(head, f"test -e {DIRECTORY}/{marker}").returncode
        key = Path(str(self._config.ssh.key_path)).expanduser().read_bytes()
        with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as tar:
            if not has_bundle:
                tar.add(self._bundle, ".")
            if has_project and self._config.deploy.project:
                tar.add(self._config.deploy.project, "packages/project")
            for name, content in {**files, "key": key, marker: b""}.items():
                entry = tarfile.TarInfo(name)
                entry.size, entry.mode = len(content), 0o600
                tar.addfile(entry, io.BytesIO(content))
        old = f"{DIRECTORY}/packages/project" if has_bundle else DIRECTORY
        command = f"rm -rf {old} && mkdir -p {DIRECTORY} && tar --extract --touch --directory {DIRECTORY}"
        if self._ssh(head, command, input=archive.getvalue()).returncode:
            raise AdapterError(f"SAGE could not be copied to {head}, where it runs")

    def _ssh(self, node: str, command: str, **streams: Any) -> subprocess.CompletedProcess[bytes]:  # noqa: ANN401
        ssh = self._config.ssh
        options = {
            "BatchMode": "yes",
            "ConnectTimeout": math.ceil(ssh.connect_timeout),
            "UserKnownHostsFile": shlex.quote(str(ssh.known_hosts)),
        }
        argv = ["ssh", "-F", "none", "-l", str(ssh.user), "-i", str(ssh.key_path)]
        argv += [f"-o{name}={value}" for name, value in options.items()]
        return subprocess.run([*argv, "--", node, command], check=False, **{"input": b"", **streams})
