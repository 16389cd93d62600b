"""Find the code of a RayJob on this machine, because a lab has neither its image nor its downloads."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from sage_apps.spec.generated import write_files
from sage_apps.spec.kuberay.manifest import Manifest
from sage_apps.spec.mounts import Mount, resolve_node_path
from sage_apps.spec.sources import locate_working_directory
from sage_cli.data import find_project_root

_SCRIPT_PATTERN = re.compile(r"""(?:^|&&|;)\s*(?:python[\d.]*|bash|sh)(?: -u)? +["']?([^\s"'$]+\.(?:py|sh))\b""")
_MODULE_PATTERN = re.compile(r"python[\d.]*(?: -u)? -m ([\w.]+)")


def find_script_name(manifest: Manifest) -> str:
    """Return the path of the script in a RayJob's entrypoint, as written, or an empty string if it runs none."""
    has_own_directory = re.search(r"\bcd\s", manifest.entrypoint)
    match = _SCRIPT_PATTERN.search(manifest.entrypoint)
    return match[1] if match and (match[1].startswith("/") or not has_own_directory) else ""


def find_working_directory(manifest: Manifest, working_dir: str) -> Path:
    """Return the directory to upload for a RayJob; an empty one if it needs none. Raises ValueError."""
    if not manifest.entrypoint:
        raise ValueError(
            f"{manifest.path}: the RayJob has no entrypoint, because something else submits its command; "
            "add that command as spec.entrypoint"
        )
    if working_dir:
        return locate_working_directory(working_dir)
    own_directory = str(manifest.config.get("working_dir") or "")
    if own_directory and (mounted := resolve_node_path(own_directory, manifest.add_mounts_to(()))):
        return mounted
    script, module = find_script_name(manifest), _MODULE_PATTERN.search(manifest.entrypoint)
    stem = module[1].replace(".", "/") if module else ""
    names = [script] if script and not script.startswith("/") else [f"{stem}.py", stem] * bool(stem)
    root = find_project_root().resolve()
    folders = [manifest.path.parent, *(one for one in manifest.path.parents if one.is_relative_to(root)), Path.cwd()]
    if found := next((folder for folder in folders if any((folder / name).exists() for name in names)), None):
        return found
    if own_directory:
        raise ValueError(
            f"{manifest.path}: the job's code is at {next(iter(manifest.remote_working_directories), own_directory)}, "
            "which a lab cannot reach; "
            "put it into a directory here, and name that in working_dir="
        )
    return write_files(())


def find_script(manifest: Manifest, directory: Path, mounts: Sequence[Mount]) -> Path | None:
    """Return the local file of a RayJob's script, or None if it runs none. Raises ValueError if that is missing."""
    if not (name := find_script_name(manifest)):
        return None
    path = resolve_node_path(name, mounts) or (None if name.startswith("/") else directory / name)
    if not path or not path.is_file():
        fix = f"mount=DIRECTORY:{Path(name).parent}" if name.startswith("/") else "working_dir="
        raise ValueError(
            f"{manifest.path}: the script {name} is in no ConfigMap of this file and in no directory here, "
            f"and a lab does not use the image; name its directory in {fix}"
        )
    return path
