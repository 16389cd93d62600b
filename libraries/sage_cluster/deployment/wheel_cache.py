"""pip on the controller: builds a project's wheel and gets the wheels that nodes of one platform need.

Both are kept in a cache, so that nothing is built or fetched twice; nodes need neither pip nor internet.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import replace
from pathlib import Path
from typing import Any

from sage_cluster.deployment.platform import NodePlatform, normal
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.source_tree import SourceTree
from sage_cluster.deployment.wheel import Wheel
from sage_cluster.errors import DeploymentError

PIP_SECONDS = 900.0
KEPT_ENTRIES = 20
NOTHING = Requirements()
_OUTPUT_LINES = 15
_VERSION = re.compile(r"[0-9][0-9A-Za-z.!+-]*")
_NAME = re.compile(r"[0-9A-Za-z][0-9A-Za-z._-]*")


class WheelCache:
    """Wheels made or fetched, below ``directory``. With ``wheels``, a directory of wheels, pip uses no index.

    The ``replaceable`` packages count as not installed.
    """

    def __init__(self, directory: Path, wheels: Path | None = None, replaceable: Sequence[str] = ()) -> None:
        self._replaceable = set(map(normal, replaceable)) - {"ray"}
        self._directory = directory
        self._wheels = wheels
        if wheels and not wheels.is_dir():
            raise DeploymentError(
                "the directory of wheels does not exist",
                where=str(wheels),
                fix="correct or remove deploy.wheels",
            )

    def build(self, tree: SourceTree) -> Path:
        """The wheel of a source tree, built from its packaged files only. Raises DeploymentError."""

        with tempfile.TemporaryDirectory(prefix="sage-build-") as stage:
            tree.copy_to(Path(stage))

            def build(directory: Path) -> None:
                self._pip(["wheel", "--no-deps", "--wheel-dir", str(directory), stage], f"build {tree.root}")

            # By the copy, which is what is built: the tree itself may change meanwhile. An extension fits one Python.
            key = f"{sys.implementation.cache_tag}-{replace(tree, root=Path(stage)).digest()}"
            directory = self._entry("built", key, build)
        wheels = list(directory.glob("*.whl"))
        if len(wheels) != 1:
            raise DeploymentError(
                f"the build produced {len(wheels)} wheels, expected one",
                where=str(directory),
                fix="delete this directory of the cache, then try again",
            )
        return wheels[0]

    def needed_by(self, wheel: Wheel | None, platform: NodePlatform, more: Requirements = NOTHING) -> list[Path]:
        """The wheels that a wheel and ``more`` need on a platform, beyond those installed. Raises DeploymentError.

        What is installed stays as it is, since Ray itself runs with it: a project that needs another version of it
        is refused here, rather than breaking Ray on the node. While its requirements are the same, so is the answer.
        """
        platform = replace(
            platform, installed=tuple(one for one in platform.installed if one[0] not in self._replaceable)
        )
        project = normal(wheel.name) if wheel else ""
        wanted = f"{wheel.name}{wheel.requires}" if wheel else ""
        wanted += str(more) if more.specifiers else ""
        key = hashlib.sha256(f"{wanted}{platform}{self._offered()}".encode()).hexdigest()

        def fetch(directory: Path) -> None:
            installed = dict(platform.installed)
            with tempfile.TemporaryDirectory(prefix="sage-resolve-") as scratch:
                fixed = Path(scratch) / "constraints.txt"
                # Without what follows a "+": an index has torch 2.1.0, though the node's own build is 2.1.0+cu118.
                # Only names and versions: pip would obey a line with an option or a URL, and run what it finds there.
                fixed.write_text(
                    "".join(
                        f"{one}=={version.partition('+')[0]}\n"
                        for one, version in installed.items()
                        if one != project and _NAME.fullmatch(one) and _VERSION.fullmatch(version)
                    )
                    + _as_file(more.constraints)
                )
                listed = Path(scratch) / "requirements.txt"
                listed.write_text(_as_file([*more.options, *more.specifiers]), encoding="utf-8")
                options = ["-r", str(listed), *([str(wheel.path)] if wheel else [])]
                report = Path(scratch) / "report.json"
                options += ["--target", f"{scratch}/none", "--constraint", str(fixed), *platform.pip_options()]
                self._pip(
                    ["install", "--dry-run", "--report", str(report), *options],
                    f"resolve what {wheel.path.name} needs" if wheel else f"resolve {', '.join(more.names)}",
                )
                chosen = json.loads(report.read_text("utf-8"))["install"]
                own_builds = {one for one, version in installed.items() if "+" in version}
                needed = _needed(chosen, [project, *more.names], own_builds)
                lacking = [
                    _pinned(one) for one in chosen if normal(one["metadata"]["name"]) in needed - {project, *installed}
                ]
                if lacking:
                    # What is fetched is, byte for byte, what was chosen: an index may change its mind between the two.
                    pins = Path(scratch) / "pins.txt"
                    pins.write_text(_as_file([*more.options, *lacking]), encoding="utf-8")
                    download = ["download", "--no-deps", "--require-hashes", "--dest", str(directory), "-r", str(pins)]
                    names = ", ".join(one.split()[0] for one in lacking)
                    self._pip([*download, *platform.pip_options()], f"fetch {names}")

        return sorted(self._entry("needed", key, fetch).glob("*.whl"))

    def _entry(self, kind: str, key: str, make: Callable[[Path], None]) -> Path:
        """A directory of the cache; it appears only when it is complete."""
        place = self._directory / kind / key[:32]
        if place.is_dir():
            os.utime(place)
            return place
        place.parent.mkdir(parents=True, exist_ok=True)
        half = Path(tempfile.mkdtemp(prefix=".half-", dir=place.parent))
        try:
            make(half)
            if not place.is_dir():  # another process may have made it meanwhile
                half.rename(place)
        finally:
            shutil.rmtree(half, ignore_errors=True)
        entries = sorted(place.parent.glob("[!.]*"), key=lambda one: one.stat().st_mtime)
        for old in entries[:-KEPT_ENTRIES]:
            shutil.rmtree(old, ignore_errors=True)
        return place

    def _offered(self) -> str:
        """The wheels on offer, by name, size and time of change: with others the answer may be another one."""
        if not self._wheels:
            return ""
        found = sorted((one.name, one.stat()) for one in self._wheels.glob("*.whl"))
        return " ".join(f"{name}:{stat.st_size}:{stat.st_mtime_ns}" for name, stat in found)

    def _pip(self, arguments: Sequence[str], doing: str) -> None:
        argv = [sys.executable, "-m", "pip", "--no-input", "--disable-pip-version-check", *arguments]
        environ = dict(os.environ)
        if self._wheels:
            # By the environment, so that it holds for the isolated environment of a build as well.
            # As a URL, which has no spaces: pip takes those for the ends of several places.
            environ |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": self._wheels.absolute().as_uri()}
        try:
            done = subprocess.run(
                argv, env=environ, capture_output=True, text=True, timeout=PIP_SECONDS, check=False, cwd="/"
            )
        except subprocess.TimeoutExpired as error:
            raise DeploymentError(f"pip did not {doing} within {PIP_SECONDS:g} s", fix="try again later") from error
        if done.returncode:
            output = "\n".join((done.stdout + done.stderr).strip().splitlines()[-_OUTPUT_LINES:])
            raise DeploymentError(
                f"pip could not {doing}:\n{output}",
                where=str(self._wheels or "pip's package index"),
                fix="put the missing wheels into a directory and name it in deploy.wheels, "
                "or correct the project or its requirements (a constraint is what the node has installed); "
                "one with a version from git is deployed as a wheel (--project FILE.whl)",
            )


def _as_file(lines: Sequence[str]) -> str:
    return "".join(f"{line}\n" for line in lines)


def _needed(chosen: Sequence[Mapping[str, Any]], roots: Sequence[str], own_builds: Set[str]) -> set[str]:
    """The names of what the ``roots`` need, without what only the index's twins of a node's ``own_builds`` need.

    PyPI's torch needs gigabytes of CUDA, which a node that has torch 2.1.0+cpu does without.
    """
    needs = {normal(one["metadata"]["name"]): one["metadata"].get("requires_dist", ()) for one in chosen}
    found: set[str] = set()
    ahead = [normal(root) for root in roots]
    while ahead:
        name = ahead.pop()
        if name in needs and name not in found:
            found.add(name)
            if name not in own_builds:
                ahead += [normal(match[0]) for match in map(_NAME.match, needs[name]) if match]
    return found


def _pinned(chosen: Mapping[str, Any]) -> str:
    """An entry of pip's report as a line of a requirements file, pinned to its hash."""
    name, version = chosen["metadata"]["name"], chosen["metadata"]["version"]
    archive = chosen["download_info"].get("archive_info", {})
    hashes = archive.get("hashes") or dict([archive["hash"].split("=", 1)] if archive.get("hash") else [])
    if "sha256" not in hashes:
        raise DeploymentError(
            f"pip names no SHA-256 for {name} {version}, so what it fetches cannot be checked",
            where=str(chosen["download_info"].get("url", "pip's package index")),
            fix="put its wheel into a directory, set deploy.wheels to it, and require the package by name only",
        )
    url = chosen["download_info"]["url"]
    # No index has a wheel that is required by its address. One in a local file may change: see deploy.wheels.
    wanted = f"{name} @ {url}" if chosen["is_direct"] and url.startswith("http") else f"{name}=={version}"
    return f"{wanted} --hash=sha256:{hashes['sha256']}"
