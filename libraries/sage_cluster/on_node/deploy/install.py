"""Builds a release directory from the files uploaded to this node, and tests it in a separate process."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import stat
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.environ import DEPLOY_DIR_NAME, MANIFEST_FILE_NAME
from sage_cluster.on_node.deploy.signatures import SIGNATURES_FILE_NAME, get_stat_signature
from sage_cluster.on_node.deploy.startup import STARTUP_PATH, generate_startup_module
from sage_cluster.on_node.deploy.store import (
    DEPENDENCIES_NAME,
    FORMAT_VERSION,
    DamagedManifestError,
    DeployError,
    ReleaseStore,
    compute_file_sha256,
)
from sage_cluster.on_node.system.environment import RayEnvironment, run

if TYPE_CHECKING:
    from collections.abc import Mapping

    from sage_cluster.on_node.protocol import Manifest

CONFIG_FILE_NAME = "config.yaml"
PLACEHOLDER_SHEBANG = b"#!python"
IMPORT_CHECK_MARKER = "sage-cluster-tried:"
IMPORT_CHECK_PROGRAM = """
import sys
sys.path[:] = filter(None, sys.path)  # files in the working directory are not part of the release
import importlib, json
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
""".replace("{tried!r}", repr(IMPORT_CHECK_MARKER))
CONSOLE_SCRIPT_TEMPLATE = """#!{python}
import site, sys
if {site!r} not in sys.path:
    sys.path.insert(0, {site!r})
    site.addsitedir({site!r})
from importlib import import_module
target = import_module({module!r})
for part in {attribute!r}.split("."):
    target = getattr(target, part)
sys.exit(target())
"""


def create_release_files(
    store: ReleaseStore, release_dir: Path, manifest: Manifest, python: str, blob_signatures: Mapping[str, str]
) -> dict[str, str]:
    """Fill a release directory with hard links to the uploaded files, and generate the release's scripts.

    The scripts use the interpreter ``python``. Returns the signature (inode, size, mtime) of each created file, keyed
    by path. Hard-linked files reuse the signatures in ``blob_signatures``, which is keyed by digest.
    """
    script_content_by_path = _generate_scripts(store, release_dir, manifest, python)
    paths = [*(file[0] for file in manifest["files"]), *script_content_by_path]
    for parent in sorted({"site", *(validate_release_path(path).rpartition("/")[0] for path in paths)}):
        os.makedirs(f"{release_dir}/{parent}", exist_ok=True)
    signatures = {}
    for path, digest, _, is_executable in manifest["files"]:
        if path not in script_content_by_path:
            target = f"{release_dir}/{path}"
            is_hard_linked = link_or_copy(f"{store.blobs_dir}/{digest}", target, is_executable)
            signatures[path] = blob_signatures[digest] if is_hard_linked else get_stat_signature(target)
    for path, data in script_content_by_path.items():
        (release_dir / path).write_bytes(data)
        (release_dir / path).chmod(0o755)
        signatures[path] = get_stat_signature(f"{release_dir}/{path}")
    for path, link_target in _list_dependency_links(manifest).items():
        os.symlink(link_target, f"{release_dir}/{path}")
        signatures[path] = get_stat_signature(f"{release_dir}/{path}")
    return signatures


def _list_dependency_links(manifest: Manifest) -> dict[str, str]:
    """Return the target of each symbolic link from a release to its shared dependencies, keyed by the link's path."""
    if "dependencies" not in manifest:
        return {}
    digest, paths = manifest["dependencies"]["digest"], map(validate_release_path, manifest["dependencies"]["links"])
    links = {path: f"../{DEPENDENCIES_NAME}/{path}" for path in paths}
    return {DEPENDENCIES_NAME: f"../../{DEPENDENCIES_NAME}/{validate_release_path(digest)}", **links}


def link_or_copy(blob_path: str, target: str, is_executable: bool) -> bool:
    """Hard-link the file ``blob_path`` to ``target`` if possible, and copy it otherwise. Returns True if it was linked.

    All hard links to a file share its permissions. A copy is therefore needed if the file already has another link and
    its executable bit would change.
    """
    blob_stat, mode = os.stat(blob_path), 0o555 if is_executable else 0o444
    if (blob_stat.st_mode ^ mode) & stat.S_IXUSR:
        if blob_stat.st_nlink > 1:
            shutil.copyfile(blob_path, target)
            os.chmod(target, mode)
            return False
        os.chmod(blob_path, mode)
    os.link(blob_path, target)
    return True


def get_signatures_if_release_intact(
    store: ReleaseStore, release: str, manifest: Manifest, python: str, blob_signatures: Mapping[str, str]
) -> dict[str, str] | None:
    """Check that the files of an installed release match ``manifest``.

    Returns the signature (inode, size, mtime) of each file, keyed by path. Returns None if any file is missing or
    different.
    """
    try:
        if store.read_manifest(release) != manifest:
            return None
    except DamagedManifestError:
        return None
    directory = store.releases_dir / release
    digest_by_path = {path: digest for path, digest, _, _ in manifest["files"]}
    for path, data in _generate_scripts(store, directory, manifest, python).items():
        digest_by_path[path] = hashlib.sha256(data).hexdigest()
    signatures = {MANIFEST_FILE_NAME: get_stat_signature(f"{directory}/{MANIFEST_FILE_NAME}")}
    for path, digest in digest_by_path.items():
        file = f"{directory}/{validate_release_path(path)}"
        signatures[path] = get_stat_signature(file)
        if signatures[path] != blob_signatures.get(digest) and not (
            os.path.isfile(file) and compute_file_sha256(file) == digest
        ):
            return None
    for path, link_target in _list_dependency_links(manifest).items():
        if not os.path.islink(link := f"{directory}/{path}") or os.readlink(link) != link_target:
            return None
        signatures[path] = get_stat_signature(link)
    return signatures


def _generate_scripts(store: ReleaseStore, release_dir: Path, manifest: Manifest, python: str) -> dict[str, bytes]:
    """Generate a release's scripts, and return a dict that maps their paths to their contents.

    The scripts are the start-up module, all console scripts, and any executable files that start with ``#!python``.
    Each command gets a shebang line that points to the interpreter ``python``.
    """
    scripts = {STARTUP_PATH: generate_startup_module(python, b"")}
    for path, digest, _, is_executable in manifest["files"]:
        if path == STARTUP_PATH:
            scripts[path] = generate_startup_module(python, (store.blobs_dir / digest).read_bytes())
        elif is_executable:
            with open(f"{store.blobs_dir}/{digest}", "rb") as file:
                if file.read(len(PLACEHOLDER_SHEBANG)) == PLACEHOLDER_SHEBANG:
                    scripts[path] = f"#!{python}\n".encode() + file.read().partition(b"\n")[2]
    for name, entry_point in manifest["scripts"].items():
        module, _, attribute = entry_point.partition(":")
        template_fields = {"module": module.strip(), "attribute": attribute.strip()}
        script = CONSOLE_SCRIPT_TEMPLATE.format(python=python, site=str(release_dir / "site"), **template_fields)
        scripts[f"bin/{validate_release_path(name)}"] = script.encode()
    return scripts


def check_imports(release_dir: Path, manifest: Manifest, environment: RayEnvironment, timeout: float) -> None:
    """Import the project and load its entry points, as Ray's workers would. Raises DeployError on failure."""
    site_dir = str(release_dir / "site")
    request_json = json.dumps([site_dir, manifest["imports"], manifest["entry_points"]])
    argv = [*environment.activate, environment.python, "-c", IMPORT_CHECK_PROGRAM, request_json]
    pythonpath = ":".join(filter(None, (site_dir, environment.environ.get("PYTHONPATH"))))
    try:
        # Ray inherits the login's working directory too, and a module may read or write there when it is imported.
        result = run(argv, {**environment.environ, "PYTHONPATH": pythonpath}, timeout, cwd=None)
    except subprocess.TimeoutExpired as error:
        raise DeployError(f"importing {manifest['name']} did not end within {timeout:g} s") from error
    except OSError as error:
        raise DeployError(f"cannot run {environment.python}: {error.strerror}") from error
    lines = result.stdout.splitlines()
    result_line = next((line for line in reversed(lines) if line.startswith(IMPORT_CHECK_MARKER)), None)
    if result_line is None:
        stderr_tail = result.stderr.strip()[-2000:]
        raise DeployError(f"importing {manifest['name']} ended with status {result.returncode}: {stderr_tail}")
    import_errors = json.loads(result_line.removeprefix(IMPORT_CHECK_MARKER))
    if import_errors:
        raise DeployError(f"{manifest['name']} does not work on this node: {'; '.join(import_errors)}")


def write_manifest(release_dir: Path, manifest: Manifest) -> None:
    temp_path = release_dir / f".{MANIFEST_FILE_NAME}"
    temp_path.write_text(json.dumps({**manifest, "format_version": FORMAT_VERSION}))
    temp_path.replace(release_dir / MANIFEST_FILE_NAME)


def symlink_current_release_config(store: ReleaseStore) -> str:
    """Make ``<sage_home>/config.yaml`` a symlink to the configuration file of the current release.

    A file that the user has put there is not replaced. Returns a short description of the outcome.
    """
    link_path = store.root.parent / CONFIG_FILE_NAME
    target = Path(DEPLOY_DIR_NAME) / "current" / CONFIG_FILE_NAME
    if not (store.root.parent / target).is_file():
        return "none was sent"
    if link_path.is_symlink() and link_path.readlink() == target:
        return "linked"
    if link_path.exists() or link_path.is_symlink():
        return f"{link_path} is not from a deployment and was left alone"
    link_path.symlink_to(target)
    return "linked"


def validate_release_path(path: str) -> str:
    """Check a relative path from a release's manifest, and return it unchanged.

    Raises DeployError if the path points outside the release directory or uses a reserved name.
    """
    parts = path.split("/")
    if ".." in parts or parts[0] in ("", ".", MANIFEST_FILE_NAME, SIGNATURES_FILE_NAME):
        raise DeployError(f"the manifest names '{path}', which would lie outside of the release")
    return path
