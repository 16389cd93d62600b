"""Selects the files that a node needs from a lock in the standard format, pylock.toml.

`packaging.pylock` is too strict for this: it rejects a whole lock if an index gave no digest for one file.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from sage_cluster.deployment.platform import NodePlatform
from sage_cluster.errors import DeploymentError


@dataclass(frozen=True)
class LockedPackage:
    """One file, commit or directory to install. ``hashes`` has the accepted digests, each as "algorithm:digest"."""

    name: str
    version: str
    url: str
    hashes: tuple[str, ...] = ()
    has_own_source: bool = False

    @property
    def file_name(self) -> str:
        return unquote(urlsplit(self.url).path.rpartition("/")[2])

    @property
    def local_path(self) -> Path | None:
        return Path(unquote(urlsplit(self.url).path)) if self.url.startswith("file:") else None

    @property
    def requirement_line(self) -> str:
        """A line that makes pip fetch this URL, and verify it. pip takes a weak digest only as part of a URL."""
        options = "".join(f" --hash={entry}" for entry in self.hashes if entry.startswith(("sha256", "sha384", "sha5")))
        fragment = f"#{self.hashes[0].replace(':', '=')}" if self.hashes and not options and "#" not in self.url else ""
        return f"{self.name} @ {self.url}{fragment}{options}"


Lock = dict[str, LockedPackage]


def mark_own_sources(lock: Lock, names: Container[str]) -> Lock:
    return {name: replace(one, has_own_source=one.has_own_source or name in names) for name, one in lock.items()}


def select_packages(lock: Mapping[str, Any], directory: Path, platform: NodePlatform) -> Lock:
    """Return a lock's packages for a platform, by name. Paths are relative to ``directory``. Raises DeploymentError."""
    groups = {"extras": frozenset(), "dependency_groups": frozenset(lock.get("default-groups", ()))}
    if not any(platform.matches(marker) for marker in lock.get("environments") or [""]):
        raise DeploymentError(
            f"the lock is only for {' or '.join(lock['environments'])}", where=str(directory), fix="lock it for Linux"
        )
    entries = [entry for entry in lock.get("packages", ()) if platform.matches(entry.get("marker", ""), groups)]
    packages = {entry["name"]: _select_source(entry, directory, platform) for entry in entries}
    if len(packages) < len(entries):
        raise DeploymentError(
            "the lock has a package twice for one platform", where=str(directory), fix="lock it again"
        )
    return packages


def _select_source(entry: Mapping[str, Any], directory: Path, platform: NodePlatform) -> LockedPackage:
    def locate(source: Mapping[str, Any]) -> str:
        return str(source.get("url") or (directory / source["path"]).resolve().as_uri())

    own_source = entry.get("vcs") or entry.get("directory") or entry.get("archive")
    wheels = {unquote(urlsplit(locate(wheel)).path): wheel for wheel in entry.get("wheels", ())}
    source = own_source or wheels.get(platform.choose_wheel(wheels)) or entry.get("sdist")
    if not source:
        raise DeploymentError(
            f"{entry['name']} {entry.get('version', '')} has no source archive, and no wheel for {platform.summary}",
            where=str(directory),
            fix="lock a version that has such a wheel, or use another Python on the nodes",
        )
    url = f"{source['type']}+{locate(source)}@{source['commit-id']}" if "vcs" in entry else locate(source)
    if subdirectory := source.get("subdirectory"):
        url += f"/{subdirectory}" if "directory" in entry else f"#subdirectory={subdirectory}"
    hashes = tuple(f"{algorithm}:{digest}" for algorithm, digest in source.get("hashes", {}).items())
    return LockedPackage(entry["name"], entry.get("version", ""), url, hashes, bool(own_source))
