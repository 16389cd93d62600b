"""The files of a directory that an upload sends, within its size limit. Deployments and jobs share them."""

from __future__ import annotations

import hashlib
import os
import shutil
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment.file_selection import DEFAULT_MAX_UPLOAD_BYTES, FileSelection, UploadOptions
from sage_cluster.deployment.undecided_paths import make_undecided_error
from sage_cluster.errors import DeploymentError

MAX_LISTED_PATHS_PER_REASON = 20
MAX_LARGE_PATHS_SHOWN = 5
MIN_SHARE_OF_TOTAL_SIZE = 0.1


@dataclass(frozen=True, order=True)
class OmittedPath:
    """A file or directory that was omitted from a package, with the reason. ``path`` is relative to the project."""

    path: str
    reason: str


@dataclass(frozen=True)
class SourceTree:
    """The result of scanning a directory for upload.

    ``files`` holds the sorted relative paths of the selected files. ``omitted_paths`` lists the omitted paths.
    """

    root: Path
    files: tuple[str, ...]
    omitted_paths: tuple[OmittedPath, ...]

    def compute_digest(self) -> str:
        """Return a SHA-256 hash of the selected files' names, executable flags and contents."""
        tree_hash = hashlib.sha256()
        for relative_path in self.files:
            path = self.root / relative_path
            with path.open("rb") as file:
                content_digest = hashlib.file_digest(file, "sha256").hexdigest()
            tree_hash.update(f"{relative_path}\0{os.access(path, os.X_OK)}\0{content_digest}\n".encode())
        return tree_hash.hexdigest()

    def copy_to(self, directory: Path) -> None:
        """Copy only the selected files into an empty directory. Raises DeploymentError if a file cannot be copied."""
        try:
            for relative_path in self.files:
                target = directory / relative_path
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(self.root / relative_path, target)
        except OSError as error:
            raise DeploymentError(
                f"the project changed while it was read: {error.strerror}",
                where=str(error.filename or self.root),
                fix="deploy again when nothing is writing to the project",
            ) from error


def read_source_tree(
    root: Path, deploy_excludes: Sequence[str] = (), config: ConfigManager | None = None
) -> SourceTree:
    """Select the files to deploy from a Python project's directory. Raises DeploymentError."""
    if not any(any(root.glob(name)) for name in ("pyproject.toml", "requirements.txt", "*.py", "*/__init__.py")):
        raise DeploymentError(
            "this is not a Python project: it has no pyproject.toml, requirements.txt, module or package",
            where=str(root),
            fix="name the directory of a project, or a wheel (deploy.project, --project)",
        )
    max_bytes = config.load().deploy.max_size if config else DEFAULT_MAX_UPLOAD_BYTES
    return select_upload_files(
        root,
        UploadOptions(deploy_excludes, config=config, max_bytes=max_bytes, size_limit_config_key="deploy.max_size"),
    )


def select_upload_files(root: Path, options: UploadOptions) -> SourceTree:
    """Select the files to upload from a directory.

    Raises DeploymentError if the user has to decide on a path, or if the total size exceeds the limit. The size is
    checked before the files are searched for secrets.
    """
    root = root.resolve()
    selection = FileSelection(root, options)
    candidates = selection.list_candidates()
    if options.max_bytes and sum((root / name).stat().st_size for name in candidates) > options.max_bytes:
        config_key_hint = f" ({options.size_limit_config_key})" if options.size_limit_config_key else ""
        raise make_upload_too_large_error(root, candidates, _format_mib(options.max_bytes) + config_key_hint)
    selection.search_for_secrets()
    if undecided_paths := selection.list_undecided_paths():
        raise make_undecided_error(root, undecided_paths)
    omitted_paths = sorted(OmittedPath(name, reason) for name, reason in selection.reasons.items() if reason)
    return SourceTree(root, tuple(sorted(candidates)), tuple(omitted_paths))


def make_upload_too_large_error(root: Path, files: Iterable[str], limit_text: str) -> DeploymentError:
    """Build the error for an upload that exceeds the size limit. The error lists the largest files and directories."""
    size_by_path = {name: (root / name).stat().st_size for name in files}
    largest_paths_text = ", ".join(f"{name} ({_format_mib(size)})" for name, size in _find_largest_paths(size_by_path))
    return DeploymentError(
        f"the files to upload have {_format_mib(sum(size_by_path.values()))}, and the limit is {limit_text}",
        where=str(root),
        fix=f"choose a smaller directory, or list large files in its .rayignore, such as {largest_paths_text}",
    )


def _find_largest_paths(size_by_path: dict[str, int]) -> list[tuple[str, int]]:
    """Return up to MAX_LARGE_PATHS_SHOWN (path, size) pairs for the largest files and directories, largest first.

    A path counts as large if it makes up at least MIN_SHARE_OF_TOTAL_SIZE of the total size. Only large paths are
    returned, and a directory is skipped if it contains another large path. If no path is large, all paths are
    candidates.
    """
    total_size_by_path = Counter(size_by_path)
    for name, size in size_by_path.items():
        total_size_by_path.update({f"{parent}/": size for parent in Path(name).parents[:-1]})
    size_threshold = sum(size_by_path.values()) * MIN_SHARE_OF_TOTAL_SIZE
    large_paths = {name for name, size in total_size_by_path.items() if size >= size_threshold}
    parents_of_large_paths = {f"{parent}/" for name in large_paths for parent in Path(name).parents}
    return [
        path_and_size
        for path_and_size in total_size_by_path.most_common()
        if not large_paths or path_and_size[0] in large_paths - parents_of_large_paths
    ][:MAX_LARGE_PATHS_SHOWN]


def summarize_omitted_paths(omitted_paths: Iterable[OmittedPath]) -> tuple[str, ...]:
    """Summarize the omitted paths, with one line per reason. ``__pycache__`` and ``.git`` are not listed."""
    paths_by_reason: dict[str, list[str]] = {}
    for entry in omitted_paths:
        if Path(entry.path).name not in {"__pycache__", ".git"}:
            paths_by_reason.setdefault(entry.reason, []).append(entry.path)
    lines = []
    for reason, paths in paths_by_reason.items():
        truncation_note = (
            f" and {len(paths) - MAX_LISTED_PATHS_PER_REASON} more" if paths[MAX_LISTED_PATHS_PER_REASON:] else ""
        )
        lines.append(f"{', '.join(paths[:MAX_LISTED_PATHS_PER_REASON])}{truncation_note} ({reason})")
    return tuple(lines)


def _format_mib(size_bytes: int) -> str:
    return f"{size_bytes / 1024**2:,.1f}".removesuffix(".0") + " MiB"
