"""A node that is a directory of this machine: the node's own program runs in a process, over pipes instead of SSH."""

from __future__ import annotations

import json
import os
import select
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, cast

from sage_cluster.deployment.package import Package, make_package
from sage_cluster.deployment.session import NodeDeployer
from sage_cluster.deployment.wheel import read_wheel
from sage_cluster.errors import ConnectionLostError
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.deploy.store import ReleaseStore
from sage_cluster.ssh.connection import Target
from sage_cluster.ssh.pool import SshPool
from tests.support.wheels import make_wheel

COMMANDS = b"[console_scripts]\ngreet = greeting:main\n"


class PipeStream:
    """What `SshStream` is, for a process on this machine; ``spoil`` changes each message and piece of a file."""

    def __init__(self, argv: list[str], spoil: Callable[[bytes], bytes]) -> None:
        self._process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self._spoil = spoil
        self.first_line = ""
        self._rest = b""
        self._announced = 0

    def send(self, text: str) -> None:
        assert self._process.stdin
        with suppress(BrokenPipeError):
            self._process.stdin.write(text.encode())
            self._process.stdin.flush()

    def upload(self, data: bytes, _deadline: object, _max_silence: float) -> None:
        assert self._process.stdin
        try:
            while data:
                piece = data[: self._announced or data.index(b"\n") + 1]
                data = data[len(piece) :]
                if self._announced:
                    self._announced -= len(piece)
                else:
                    self._announced = json.loads(piece).get("length", 0)
                self._process.stdin.write(self._spoil(piece))
            self._process.stdin.flush()
        except OSError as error:
            raise ConnectionLostError(str(error), where="here") from error

    def read_lines(self, timeout: float) -> list[str]:
        assert self._process.stdout
        assert self._process.stderr
        if not select.select([self._process.stdout], [], [], timeout)[0]:
            return []
        chunk = os.read(self._process.stdout.fileno(), 65536)
        if not chunk:
            raise ConnectionLostError(self._process.stderr.read().decode() or "ended", where="here")
        *lines, self._rest = (self._rest + chunk).split(b"\n")
        return [line.decode() for line in lines]

    def close(self) -> None:
        """The node hears that its controller left, and ends by itself when it has taken in what came before."""
        assert self._process.stdin
        with suppress(OSError):
            self._process.stdin.close()
        try:
            self._process.wait(5)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        for output in (self._process.stdout, self._process.stderr):
            assert output
            output.close()


class PipePool:
    """What `SshPool` is to a deployment."""

    def __init__(self) -> None:
        self.spoil: Callable[[bytes], bytes] = lambda data: data
        self.dropped: list[Target] = []

    def start_stream(self, _: Target, argv: list[str], greeting: str) -> PipeStream:
        return PipeStream(argv, self.spoil)

    def disconnect(self, target: Target) -> None:
        self.dropped.append(target)


class Node:
    """A node's home, and deployments to it."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.store = ReleaseStore(str(home))
        self.pool = PipePool()
        self.nodes = NodeDeployer(cast(SshPool, self.pool))
        spec = {"ray_command": sys.executable, "python_path": sys.executable, "conda_env": "", "setup_commands": []}
        spec |= {"pythons": [sys.executable], "answer_timeout": 15.0}
        self.node = RayNode(
            "here",
            "worker",
            Target("here"),
            {**spec, "name": "here", "env": {}, "sage_home": str(home), "temp_dir": str(home / "ray")},
        )

    def deploy(
        self, package: Package, *, keep: int = 3, timeout: float = 60.0, dry_run: bool = False
    ) -> dict[str, Any]:
        session = self.nodes.open_session(self.node, releases_to_keep=keep, timeout=timeout, dry_run=dry_run)
        return self.nodes.deploy(session, package, timeout=timeout, report=lambda _: None, dry_run=dry_run)

    def greeting(self) -> str:
        done = subprocess.run([self.home / "deploy/current/bin/greet"], capture_output=True, text=True, check=True)
        return done.stdout.strip()

    def files(self) -> set[str]:
        """Everything below the deployments but the blobs and the lock."""
        root = self.home / "deploy"
        found = (path.relative_to(root) for path in root.rglob("*"))
        return {
            str(path) for path in found if path.parts[0] not in ("blobs", "lock") and "__pycache__" not in path.parts
        }


Make = Callable[..., Package]
"""Makes a package whose program says a word: ``make("hello")``; more files by keyword."""


def packages_in(directory: Path) -> Make:
    """A maker of packages of the project ``greeting``, whose wheels lie in ``directory``."""
    numbers = iter(range(100))

    def package(word: str, source: str = "", **extra: bytes) -> Package:
        text = source or f"def main():\n    print('{word}')\n"
        files = {"greeting/__init__.py": text.encode(), "greeting/same.txt": b"same" * 1000}
        files |= {f"greeting/{name}": data for name, data in extra.items()}
        wheel = make_wheel(directory / str(next(numbers)), files, name="greeting", entry_points=COMMANDS)
        return make_package(read_wheel(wheel), [])

    return package
