"""A release on this node: laid out from the blobs and tested in a process of its own before it becomes current."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.environ import DEPLOY
from sage_cluster.on_node.deploy.store import FORMAT_VERSION, MANIFEST, DeployError, Store
from sage_cluster.on_node.environment import RayEnvironment, run

if TYPE_CHECKING:
    from collections.abc import Iterator

    from sage_cluster.on_node.protocol import Manifest

CONFIG = "config.yaml"
TRIED = "sage-cluster-tried:"
TRY = """
import importlib, json, sys
site, names, entry_points = json.loads(sys.argv[1])
problems = []
def trying(what, work):
    try:
        problem = work()
    except BaseException as error:
        problem = f"{type(error).__name__}: {error}"
    if problem:
        problems.append(f"{what}: {problem}")
def load(name):
    module = importlib.import_module(name)
    places = [getattr(module, "__file__", None) or "", *getattr(module, "__path__", [])]
    if not any(str(place).startswith(site + "/") for place in places):
        return f"it comes from {places}, not from the release"
def resolve(value):
    module, _, attribute = value.partition(":")
    found = importlib.import_module(module.strip())
    for part in filter(None, attribute.strip().split(".")):
        found = getattr(found, part)
for name in names:
    trying(f"import {name}", lambda: load(name))
for value in entry_points:
    trying(f"entry point {value}", lambda: resolve(value))
print({tried!r} + json.dumps(problems))
""".replace("{tried!r}", repr(TRIED))
SCRIPT = """#!{python}
import sys
sys.path.insert(0, {site!r})
from importlib import import_module
target = import_module({module!r})
for part in {attribute!r}.split("."):
    target = getattr(target, part)
sys.exit(target())
"""


def lay_out(store: Store, directory: Path, manifest: Manifest, python: str) -> None:
    """Make the files of a release: links to the blobs, and its programs, which run with ``python``."""
    (directory / "site").mkdir(parents=True, exist_ok=True)
    for path, digest, _, executable in manifest["files"]:
        if not executable:
            target = directory / inside(path)
            target.parent.mkdir(parents=True, exist_ok=True)
            os.link(store.blobs / digest, target)
    for program, data in _programs(store, directory, manifest, python):
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_bytes(data)
        program.chmod(0o755)


def is_intact(store: Store, release: str, manifest: Manifest, python: str) -> bool:
    """Whether a release is what `lay_out` would make of the manifest; the blobs were checked before."""
    directory = store.releases / release
    if store.manifest(release) != manifest:
        return False
    for path, digest, _, executable in manifest["files"]:
        file = directory / inside(path)
        if not executable and not (file.is_file() and file.samefile(store.blobs / digest)):
            return False
    programs = _programs(store, directory, manifest, python)
    return all(program.is_file() and program.read_bytes() == data for program, data in programs)


def _programs(store: Store, directory: Path, manifest: Manifest, python: str) -> Iterator[tuple[Path, bytes]]:
    """Each program of a release with its content: the executable files, and the project's commands.

    They are copies, since their mode differs. A script for any Python gets this one.
    """
    for path, digest, _, executable in manifest["files"]:
        if executable:
            data = (store.blobs / digest).read_bytes()
            if data.startswith(b"#!python"):
                data = f"#!{python}".encode() + data[data.index(b"\n") :]
            yield directory / inside(path), data
    for name, value in manifest["scripts"].items():
        module, _, attribute = value.partition(":")
        names = {"module": module.strip(), "attribute": attribute.strip()}
        script = SCRIPT.format(python=python, site=str(directory / "site"), **names)
        yield directory / "bin" / inside(name), script.encode()


def try_out(directory: Path, manifest: Manifest, environment: RayEnvironment, timeout: float) -> None:
    """Import the project and load its entry points, as Ray's workers would. Raises DeployError with what failed."""
    site = str(directory / "site")
    what = json.dumps([site, manifest["imports"], manifest["entry_points"]])
    argv = [*environment.activate, environment.python, "-c", TRY, what]
    path = ":".join(filter(None, (site, environment.environ.get("PYTHONPATH"))))
    try:
        done = run(argv, {**environment.environ, "PYTHONPATH": path}, timeout)
    except subprocess.TimeoutExpired as error:
        raise DeployError(f"importing {manifest['name']} did not end within {timeout:g} s") from error
    except OSError as error:
        raise DeployError(f"cannot run {environment.python}: {error.strerror}") from error
    lines = done.stdout.splitlines()
    answer = next((line for line in reversed(lines) if line.startswith(TRIED)), None)
    if answer is None:
        tail = done.stderr.strip()[-2000:]
        raise DeployError(f"importing {manifest['name']} ended with status {done.returncode}: {tail}")
    problems = json.loads(answer.removeprefix(TRIED))
    if problems:
        raise DeployError(f"{manifest['name']} does not work on this node: {'; '.join(problems)}")


def finish(directory: Path, manifest: Manifest) -> None:
    half = directory / f".{MANIFEST}"
    half.write_text(json.dumps({**manifest, "format_version": FORMAT_VERSION}))
    half.replace(directory / MANIFEST)


def link_configuration(store: Store) -> str:
    """Let ``<sage_home>/config.yaml`` be the current release's, unless the user has one; returns the outcome."""
    place = store.root.parent / CONFIG
    target = Path(DEPLOY) / "current" / CONFIG
    if not (store.root.parent / target).is_file():
        return "none was sent"
    if place.is_symlink() and place.readlink() == target:
        return "linked"
    if place.exists() or place.is_symlink():
        return f"{place} is not from a deployment and was left alone"
    place.symlink_to(target)
    return "linked"


def inside(path: str) -> PurePosixPath:
    """The path, if it lies inside of a release. Raises DeployError."""
    pure = PurePosixPath(path)
    if pure.is_absolute() or ".." in pure.parts or not pure.parts or pure.parts[0] == MANIFEST:
        raise DeployError(f"the manifest names '{path}', which would lie outside of the release")
    return pure
