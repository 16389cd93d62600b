"""List Ray's processes and files on each node, without relying on the cluster's network."""

from __future__ import annotations

import re
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import PurePath

from sage_lab import Lab, LabError

RAY_SNAPSHOT_SCRIPT = """
echo
ps -u sage -o args= -ww | grep -F "$0/session_"
echo
find "$0/." -maxdepth 0 -user sage -perm /022 -printf 'open\\n' 2> /dev/null
(cd "$0/." && ls -d ray_current_cluster *_token *_storage | sed 's/^/file /') 2> /dev/null
ls -d "$0"/session_2* 2> /dev/null
true
"""
"""A shell script that lists Ray's processes and files.

It covers only one Ray temp directory, because several nodes may share a machine.
"""
RAY_SNAPSHOT_TIMEOUT_SECONDS = 20.0
_SESSION_NAME_PATTERN = re.compile(r"/(session_\d[\w-]*)")
_NODE_ID_PATTERN = re.compile(r"--node[-_]id=(\w+)")


@dataclass(frozen=True)
class NodeRayState:
    """A snapshot of Ray's processes and files on one node.

    ``raylets`` holds the Ray node IDs of the raylets. ``sessions`` names the running Ray sessions, and
    ``directories`` names those that have a directory on disk. ``has_insecure_temp_dir`` is true if other users
    can write to Ray's temp directory.

    ``files`` lists the files that Ray keeps in its temp directory while it runs. They must be removed when Ray
    stops. These files contain the cluster address that `ray.init()` would use, the authentication token and the GCS
    tables.
    """

    raylets: tuple[str, ...] = ()
    gcs_server_count: int = 0
    sessions: frozenset[str] = frozenset()
    directories: frozenset[str] = frozenset()
    has_insecure_temp_dir: bool = False
    files: frozenset[str] = frozenset()

    @property
    def is_running(self) -> bool:
        return bool(self.raylets or self.gcs_server_count or self.sessions)

    def __str__(self) -> str:
        counts = {"raylet": len(self.raylets), "GCS server": self.gcs_server_count}
        names = {"processes of": self.sessions, "the directory of": self.directories, "the file": self.files}
        parts = [f"{count} {noun}{'s' * (count > 1)}" for noun, count in counts.items() if count]
        parts += [f"{noun} {name}" for noun, group in names.items() for name in sorted(group)]
        return ", ".join(parts) or "no Ray processes or files"

    @classmethod
    def parse(cls, text: str) -> NodeRayState:
        """Parse the output of `RAY_SNAPSHOT_SCRIPT`."""
        process_listing, _, file_listing = text.partition("\n\n")
        lines = process_listing.splitlines()
        names_and_command_lines = [(PurePath(line.split(maxsplit=1)[0]).name, line) for line in lines if line.strip()]
        return cls(
            raylets=tuple(
                match[1] if (match := _NODE_ID_PATTERN.search(line)) else ""
                for name, line in names_and_command_lines
                if name == "raylet"
            ),
            gcs_server_count=sum(name == "gcs_server" for name, _ in names_and_command_lines),
            sessions=frozenset(_SESSION_NAME_PATTERN.findall(process_listing)),
            directories=frozenset(PurePath(line).name for line in file_listing.splitlines() if "/" in line),
            has_insecure_temp_dir=file_listing.startswith("open\n"),
            files=frozenset(re.findall(r"^file (.+)$", file_listing, re.MULTILINE)),
        )


RayStateByNode = Mapping[str, NodeRayState | None]
"""Ray's state by node name; None for a node that is off or frozen."""


def snapshot_nodes(lab: Lab, temp_dirs: Mapping[str, str]) -> RayStateByNode:
    """Inspect Ray's processes and files on all nodes in parallel.

    ``temp_dirs`` maps each node name to Ray's temp directory on that node.
    """

    def inspect_node(name: str) -> NodeRayState | None:
        try:
            return NodeRayState.parse(
                lab.run(
                    name, ["sh", "-c", RAY_SNAPSHOT_SCRIPT, temp_dirs[name]], timeout=RAY_SNAPSHOT_TIMEOUT_SECONDS
                ).stdout
            )
        except LabError:
            return None

    with ThreadPoolExecutor(max_workers=len(temp_dirs)) as pool:
        return dict(zip(temp_dirs, pool.map(inspect_node, temp_dirs), strict=True))
