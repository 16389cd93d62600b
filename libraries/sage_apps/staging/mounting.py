"""Show an application's mounts on the nodes: by a bind mount where the lab has one, and otherwise by a kept copy."""

from __future__ import annotations

import base64
import hashlib
import os
import shlex
import stat
import tarfile
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO

from robot.api import logger

from sage_apps.spec.mounts import Mount
from sage_harness.context import Context
from sage_harness.waiting import scale_seconds
from sage_lab.errors import NodeStateError
from sage_lab.files import HOST_MOUNTS_DIRECTORY
from sage_lab.providers import Machine
from sage_results.recording.advice import append_advice
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.verdict import InconclusiveError

COPIES_DIRECTORY = "/var/tmp/sage-mounts"
CHUNK_BYTES = 8 * 1024**2
COMMAND_TIMEOUT_SECONDS = 300.0
UNPACK_SCRIPT = """
cd "$0" && tar --extract --no-same-owner --file .tar && rm .tar && chmod -R a=rX . && sync -f . && echo "$1" >.stamp
"""
LINK_SCRIPT = f"""
if [ -L "$1" ]; then case "$(readlink "$1")" in {HOST_MOUNTS_DIRECTORY}/*|{COPIES_DIRECTORY}/*) rm "$1";; esac; fi
[ ! -e "$1" ] || {{ echo "$1 exists there already" >&2; exit 1; }}
umask 022 && mkdir -p "$(dirname "$1")" && ln -s "$0" "$1" && sync -f "$(dirname "$1")"
"""
"""Links an absolute target. Only a link that an earlier mount has left is replaced."""


def mount_on_nodes(context: Context, mounts: Sequence[Mount]) -> str:
    """Provide the mounts until the current test or suite ends. Raises InconclusiveError if a node cannot take one.

    Return a shell script that links the relative targets into a working directory and then runs its arguments, or an
    empty string if there is no such target. Ray unpacks a working directory itself, and drops its symbolic links.
    """
    lines = []
    for mount in mounts:
        nodes = (
            context.lab.nodes[:1] if mount.is_head_only else [one for one in context.lab.nodes if one.role != "spare"]
        )
        path = _bind(context, mount.source) or _copy(nodes, mount.source)
        if mount.target.is_absolute():
            for node in nodes:
                _run(node, mount.source, LINK_SCRIPT, path, str(mount.target))
                context.cleanups.add(partial(_remove_link, node, str(mount.target)))
                _run(node, mount.source, 'ls -dL "$0"', str(mount.target), user="sage")  # a parent may be private
        else:
            parent, target = (shlex.quote(f"./{place}") for place in (mount.target.parent, mount.target))
            lines.append(f"[ -e {target} ] || {{ mkdir -p {parent} && ln -sfT {shlex.quote(path)} {target}; }}")
    return "\n".join([*lines, 'exec "$@"\n']) if lines else ""


def _bind(context: Context, source: Path) -> str:
    if not all(_is_usable_on_nodes(path, source) for path in (source, *source.rglob("*"))):
        logger.info(f"{source} is copied, because it has private files, other mounts, or links that lead out of it")
        return ""
    if path := context.lab.mount_read_only(source):
        context.cleanups.add(partial(context.lab.unmount, path))
    return path


def _is_usable_on_nodes(path: Path, source: Path) -> bool:
    if path.is_symlink():
        return not path.readlink().is_absolute() and path.resolve().is_relative_to(source)
    if path != source and path.is_mount():  # a bind mount would show it empty
        return False
    required_mode = stat.S_IROTH | (stat.S_IXOTH if path.is_dir() else 0)
    return path.stat().st_mode & required_mode == required_mode


def _copy(nodes: Sequence[Machine], source: Path) -> str:
    """Copy the source to the nodes that lack its current version, and return its path there."""
    directory = f"{COPIES_DIRECTORY}/{hashlib.sha256(os.fsencode(source)).hexdigest()[:16]}"
    paths = [Path(folder, name) for folder, _, names in os.walk(source, followlinks=True) for name in names] or [source]
    try:
        versions = sorted((str(path), path.stat().st_size, path.stat().st_mtime_ns) for path in paths)
        stamp = hashlib.sha256(repr(versions).encode()).hexdigest()
        if outdated := [node for node in nodes if node.run(["cat", f"{directory}/.stamp"]).stdout.strip() != stamp]:
            logger.info(f"{KEYWORD_PROGRESS_PREFIX}copying {source.name} to the nodes")
            with TemporaryFile() as file:
                with tarfile.open(fileobj=file, mode="w", dereference=True) as archive:
                    archive.add(source, f"files/{source.name}")
                for node in outdated:
                    _send_archive(node, source, file, directory)
                    _run(node, source, UNPACK_SCRIPT, directory, stamp)
    except OSError as error:
        raise InconclusiveError(f"{source} cannot be mounted: {error}; make it readable") from error
    return f"{directory}/files/{source.name}"


def _send_archive(node: Machine, source: Path, file: IO[bytes], directory: str) -> None:
    script = 'umask 022 && rm -rf "$0" && mkdir -p "$0" && df --output=avail -B1 "$0" | tail -n 1'
    free_bytes, needed_bytes = int(_run(node, source, script, directory)), 2 * file.seek(0, os.SEEK_END)
    if free_bytes < needed_bytes:
        problem = (
            f"{source} needs {needed_bytes >> 20} MiB on {node.name} to be copied, and {free_bytes >> 20} are free"
        )
        raise InconclusiveError(append_advice(problem, "name a topology with a larger disk in SAGE_LAB_TOPOLOGY"))
    file.seek(0)
    while chunk := file.read(CHUNK_BYTES):
        _run(node, source, 'base64 --decode >>"$0/.tar"', directory, stdin=base64.b64encode(chunk).decode())


def _run(node: Machine, source: Path, *script_and_arguments: str, stdin: str = "", user: str = "root") -> str:
    result = node.run(
        ["sh", "-c", *script_and_arguments], user=user, timeout=scale_seconds(COMMAND_TIMEOUT_SECONDS), stdin=stdin
    )
    if result.returncode:
        problem = f"{source} cannot be mounted on {node.name}: {result.stderr.strip()}"
        raise InconclusiveError(append_advice(problem, "choose another place with mount=SOURCE:TARGET"))
    return result.stdout


def _remove_link(node: Machine, target: str) -> None:
    with suppress(NodeStateError):
        node.run(["sh", "-c", '[ ! -L "$0" ] || rm "$0"', target])
