"""Selects the files of a directory that may leave this machine. Every upload uses these exclusions."""

from __future__ import annotations

import hashlib
import os
import shutil
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from pathspec import GitIgnoreSpec

from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment.cluster_secrets import ClusterSecrets
from sage_cluster.deployment.ignore_files import IgnoreRules, git_rules_above
from sage_cluster.deployment.never_packaged import (
    holds_access_token,
    holds_any,
    holds_private_key,
    is_data,
    is_never_packaged,
)
from sage_cluster.errors import DeploymentError

IGNORED = "ignored by git"
DENIED_REASON = "secret, cache or data"
EXCLUDED = "excluded by deploy.exclude"
OUTSIDE = "a link to what is not in the package, or not a regular file"
PRIVATE_KEY = "contains a private key"
ACCESS_TOKEN = "contains an access token"  # noqa: S105 - a reason, not a token
UNREADABLE = "cannot be read"
RAY_IGNORED = "excluded by .rayignore or excludes"
CLUSTER_FILE = "the cluster's configuration or state"
CLUSTER_TOKEN = "contains a cluster's token"  # noqa: S105 - a reason, not a token
PERSONAL = "hidden file of the home directory"
MAX_BYTES = 500 * 1024**2
NAMES_PER_REASON = 20
LARGEST_FILES = 5
NOTABLE_SHARE = 0.1


@dataclass(frozen=True)
class Selection:
    """The options of an upload.

    ``exclude`` is deploy.exclude, and ``ray_excludes`` are those of a runtime environment. ``config`` names the cluster
    whose secrets are withheld. ``limit_key`` is the setting for ``max_bytes``, if there is one.
    """

    exclude: Sequence[str] = ()
    ray_excludes: Sequence[str] = ()
    keeps_data: bool = False
    config: ConfigManager | None = None
    max_bytes: int | None = MAX_BYTES
    limit_key: str = ""


@dataclass(frozen=True, order=True)
class LeftOut:
    """A file or directory that does not go into the package, relative to the tree, and why."""

    path: str
    reason: str


@dataclass(frozen=True)
class SourceTree:
    """The files of a tree that go into its package, relative to it, in order; and those that do not."""

    root: Path
    files: tuple[str, ...]
    left_out: tuple[LeftOut, ...]

    def digest(self) -> str:
        """SHA-256 over all names, modes and contents."""
        whole = hashlib.sha256()
        for name in self.files:
            path = self.root / name
            with path.open("rb") as file:
                content = hashlib.file_digest(file, "sha256").hexdigest()
            whole.update(f"{name}\0{os.access(path, os.X_OK)}\0{content}\n".encode())
        return whole.hexdigest()

    def copy_to(self, directory: Path) -> None:
        """Copy the files, and nothing else, into an empty directory. Raises DeploymentError when one cannot be."""
        try:
            for name in self.files:
                target = directory / name
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(self.root / name, target)
        except OSError as error:
            raise DeploymentError(
                f"the project changed while it was read: {error.strerror}",
                where=str(error.filename or self.root),
                fix="deploy again when nothing is writing to the project",
            ) from error


def read_source_tree(root: Path, exclude: Sequence[str] = (), config: ConfigManager | None = None) -> SourceTree:
    """Read a project's directory for a deployment. Raises DeploymentError."""
    if not any(any(root.glob(name)) for name in ("pyproject.toml", "requirements.txt", "*.py", "*/__init__.py")):
        raise DeploymentError(
            "this is not a Python project: it has no pyproject.toml, requirements.txt, module or package",
            where=str(root),
            fix="name the directory of a project, or a wheel (deploy.project, --project)",
        )
    limit = config.load().deploy.max_size if config else MAX_BYTES
    return read_directory(root, Selection(exclude, config=config, max_bytes=limit, limit_key="deploy.max_size"))


def read_directory(root: Path, selection: Selection) -> SourceTree:
    """Select the files of any directory. Raises DeploymentError if they are too large, before any is read.

    A .gitignore counts wherever git reads one: in the tree, above it up to the repository, and in .git/info/exclude.
    """
    root = root.resolve()
    scan = _Scan(root, selection)
    reasons = dict(scan.walk("", git_rules_above(root), IgnoreRules()))
    files = {name for name, reason in reasons.items() if not reason}
    # The target of a link must itself be in the package: else a link could carry a secret along.
    outside = {name for name in files - scan.named if not _leads_to_one_of(root, name, files)}
    reasons |= dict.fromkeys(outside, OUTSIDE)
    files -= outside
    if selection.max_bytes and sum((root / name).stat().st_size for name in files) > selection.max_bytes:
        setting = f" ({selection.limit_key})" if selection.limit_key else ""
        raise too_large(root, files, _in_mib(selection.max_bytes) + setting)
    reasons |= {name: scan.secret_in(name) for name in files}
    left_out = sorted(LeftOut(name, reason) for name, reason in reasons.items() if reason)
    return SourceTree(root, tuple(sorted(name for name in files if not reasons[name])), tuple(left_out))


def too_large(root: Path, files: Iterable[str], limit: str) -> DeploymentError:
    """Return the error for an upload above its limit, with the largest files and directories."""
    sizes = {name: (root / name).stat().st_size for name in files}
    largest = ", ".join(f"{name} ({_in_mib(size)})" for name, size in _largest_parts(sizes))
    return DeploymentError(
        f"the files to upload have {_in_mib(sum(sizes.values()))}, and the limit is {limit}",
        where=str(root),
        fix=f"choose a smaller directory, or list large files in its .rayignore, such as {largest}",
    )


def _largest_parts(sizes: dict[str, int]) -> list[tuple[str, int]]:
    """Return the deepest paths that each hold a notable share of the total size, or else the top-level paths."""
    totals = Counter(sizes)
    for name, size in sizes.items():
        totals.update({f"{parent}/": size for parent in Path(name).parents[:-1]})
    threshold = sum(sizes.values()) * NOTABLE_SHARE
    notable = {name for name, size in totals.items() if size >= threshold}
    parents = {f"{parent}/" for name in notable for parent in Path(name).parents}
    return [part for part in totals.most_common() if not notable or part[0] in notable - parents][:LARGEST_FILES]


def summarize(left_out: Iterable[LeftOut]) -> tuple[str, ...]:
    """Return a line for each reason, with its first paths. Bytecode and git's own directory are not mentioned."""
    paths: dict[str, list[str]] = {}
    for entry in left_out:
        if Path(entry.path).name not in {"__pycache__", ".git"}:
            paths.setdefault(entry.reason, []).append(entry.path)
    lines = []
    for reason, names in paths.items():
        more = f" and {len(names) - NAMES_PER_REASON} more" if names[NAMES_PER_REASON:] else ""
        lines.append(f"{', '.join(names[:NAMES_PER_REASON])}{more} ({reason})")
    return tuple(lines)


def _in_mib(size: int) -> str:
    return f"{size / 1024**2:,.1f}".removesuffix(".0") + " MiB"


def _leads_to_one_of(root: Path, name: str, files: Set[str]) -> bool:
    if not (root / name).is_symlink():
        return True
    target = (root / name).resolve()
    return target.is_relative_to(root.resolve()) and target.relative_to(root.resolve()).as_posix() in files


class _Scan:
    """One walk through a tree. ``named`` collects the paths that a ``!`` pattern of .rayignore spells out."""

    def __init__(self, root: Path, selection: Selection) -> None:
        self.named: set[str] = set()
        self._root = root
        self._selection = selection
        self._exclude = GitIgnoreSpec.from_lines(selection.exclude)
        self._secrets = ClusterSecrets.of(selection.config)
        self._home = Path.home().resolve()

    def walk(self, inside: str, git: IgnoreRules, ray: IgnoreRules, inherited: str = "") -> Iterator[tuple[str, str]]:
        """Yield each path with the reason for omitting it, or "". ``inherited`` is the directory's own reason."""
        directory = self._root / inside
        git, ray = git.with_file(directory, ".gitignore"), ray.with_file(directory, ".rayignore")
        ray = ray if inside else ray.with_lines(directory, self._selection.ray_excludes)
        real = directory.resolve()
        for path in sorted(directory.iterdir()):
            is_directory = os.path.isdir(path)  # noqa: PTH112 - Path.is_dir raises for a link into a closed directory
            pattern = ray.match(path, is_directory=is_directory)
            is_named = _names_explicitly(pattern, path.name)
            if is_directory and path.is_symlink():
                is_directory = is_named and not any(p.resolve().is_relative_to(path.resolve()) for p in path.parents)
            name = inside + path.name + "/" * is_directory
            if is_named:
                self.named.add(name)
            reason = self._reason(name, real / path.name, pattern)
            if not reason and not pattern.startswith("!"):
                reason = inherited or IGNORED * git.ignores(path, is_directory=is_directory)
            if not is_directory:
                yield name, reason or ("" if os.path.isfile(path) else OUTSIDE)  # noqa: PTH113 - as above
            elif not os.access(path, os.R_OK | os.X_OK):
                yield name, reason or UNREADABLE  # such as a database's files, which a container has made
            elif not reason:
                yield from self.walk(name, git, ray)
            elif ray.includes_below(path) or (reason == IGNORED and ray.includes_anywhere()):
                below = dict(self.walk(name, git, ray, reason))
                yield from [(name, reason)] if all(below.values()) else below.items()
            else:
                yield name, reason

    def secret_in(self, name: str) -> str:
        """Return the reason for omitting a file because of its content, or ""."""
        path = self._root / name
        try:
            if holds_private_key(path):
                return PRIVATE_KEY
            if holds_any(path, self._secrets.tokens):
                return CLUSTER_TOKEN
            is_asked_for = name in self.named or self._exclude.check_file(name).include is False
            return ACCESS_TOKEN if not is_asked_for and holds_access_token(path.resolve()) else ""
        except OSError:
            return UNREADABLE

    def _reason(self, name: str, path: Path, pattern: str) -> str:
        """Return the reason for omitting a path, apart from git's rules. ``pattern`` is its match in .rayignore."""
        if (excluded := self._exclude.check_file(name).include) is not None:
            return EXCLUDED if excluded else ""
        if name in self.named:
            return ""
        if pattern and not pattern.startswith("!"):
            return RAY_IGNORED
        if path in self._secrets.paths:
            return CLUSTER_FILE
        is_unwanted_data = not (self._selection.keeps_data or pattern) and is_data(name)
        if is_unwanted_data or self._is_denied(name):
            return DENIED_REASON
        return PERSONAL if path.parent == self._home and path.name.startswith(".") else ""

    def _is_denied(self, name: str) -> bool:
        path = self._root / name
        if not name.endswith("/"):
            return is_never_packaged(name)
        if any(os.path.lexists(path / mark) for mark in ("pyvenv.cfg", "conda-meta")):
            return True
        # Below a directory that was included on request, only the subdirectory's own name counts.
        parent = name.removesuffix(f"{path.name}/")
        return is_never_packaged(f"included/{path.name}/" if parent and is_never_packaged(parent) else name)


def _names_explicitly(pattern: str, name: str) -> bool:
    """Whether a pattern asks for this very name. ``!.env`` and ``!*.pem`` do; ``!config/`` and ``!*.json`` do not."""
    last = pattern[1:].rstrip("/").rpartition("/")[2]
    return pattern.startswith("!") and (last == name or (fnmatchcase(name, last) and is_never_packaged(last)))
