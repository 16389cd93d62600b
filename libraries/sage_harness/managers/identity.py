"""Says which managers a run tests."""

from __future__ import annotations

import hashlib
import json
from contextlib import suppress
from functools import cache
from importlib import metadata, util
from pathlib import Path

from sage_cli import DISTRIBUTION, VERSION
from sage_harness.managers.choice import DEFAULT_MANAGER_MODULE, YAML_SUFFIXES, get_selected_manager
from sage_harness.managers.commands import CommandRunner
from sage_harness.managers.definition import ManagersError
from sage_results.recording.about import describe_commit

_FILE_SUFFIXES = (*YAML_SUFFIXES, ".py")


def describe_managers() -> str:
    """Return the selected managers' name, version, path and commit, as far as they have these."""
    name, path = get_selected_manager(), _locate_managers()
    version, commit = ("", "") if name.endswith(_FILE_SUFFIXES) else _read_installation(name.partition(".")[0], path)
    if not path.is_absolute():
        return name
    if identity := _ask_identity(path):
        return f"{identity}, through {name}"
    commit = describe_commit(path) or commit
    return f"{f'{name} {version}'.strip()} in {path}, {f'commit {commit}' if commit else 'no known commit'}"


def digest_managers() -> str:
    """Return a digest of the managers' source, which is the same wherever one build is installed."""
    path = _locate_managers()
    digest = hashlib.sha256(_ask_identity(path).encode())
    files = sorted(path.rglob("*")) if path.is_absolute() and path.is_dir() else [path]
    for file in files:
        if file.suffix in (*_FILE_SUFFIXES, ".sh") and file.is_file():
            digest.update(bytes(file.relative_to(path)) + b"\0" + file.read_bytes())
    return digest.hexdigest()[:12]


@cache
def _ask_identity(path: Path) -> str:
    """Return what a file of commands says that it runs, or an empty string."""
    with suppress(ManagersError):  # the suite's setup reports it
        if (
            path.suffix in YAML_SUFFIXES
            and "identify" in (runner := CommandRunner(path, Path.cwd())).definition.commands
        ):
            end = runner.run("identify", {}, writes_files=False)
            return " ".join((end.answer or end.error).split())
    return ""


def _locate_managers() -> Path:
    """Return the absolute path of the selected managers' file or package, or a relative one if there is none."""
    name, path = get_selected_manager(), Path()
    if name.endswith(_FILE_SUFFIXES):
        return Path(name).absolute()
    with suppress(ImportError, ValueError):
        spec = util.find_spec(name)
        path = Path(spec.origin or "") if spec else path
    return path.parent if path.name == "__init__.py" else path


def _read_installation(package: str, path: Path) -> tuple[str, str]:
    """Return a package's version, and the commit from which pip installed it at ``path``."""
    is_ours = package == DEFAULT_MANAGER_MODULE
    for name in [DISTRIBUTION] if is_ours else metadata.packages_distributions().get(package, []):
        with suppress(metadata.PackageNotFoundError):
            distribution = metadata.distribution(name)
            if path.is_relative_to(str(distribution.locate_file(""))):
                origin = json.loads(distribution.read_text("direct_url.json") or "{}")
                return distribution.version, origin.get("vcs_info", {}).get("commit_id", "")[:8]
    return VERSION if is_ours else "", ""
