"""Selects which files in a directory may be uploaded. Deployments and job submissions share these rules."""

from __future__ import annotations

import hashlib
import os
import shutil
import stat
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment.cluster_secrets import ClusterSecrets
from sage_cluster.deployment.ignore_files import IgnoreRules, compile_patterns, escape_path, read_inherited_git_rules
from sage_cluster.deployment.never_packaged import (
    DATA_DIRECTORIES,
    OUTPUT_DIRECTORIES,
    contains_access_token,
    contains_any_token,
    contains_private_key,
    has_unambiguous_name,
    is_data_path,
    is_in_secret_directory,
    is_secret_or_cache_path,
)
from sage_cluster.deployment.undecided_paths import (
    DATA_NAME_DOUBT,
    LINK_DOUBT,
    LOOP_DOUBT,
    SECRET_NAME_DOUBT,
    UNREADABLE_DOUBT,
    UndecidedPath,
    is_placeholder,
    is_tool_output,
    make_undecided_error,
)
from sage_cluster.errors import DeploymentError

GIT_IGNORED_REASON = "ignored by git"
DENYLISTED_REASON = "secret, cache or data"
DEPLOY_EXCLUDE_REASON = "excluded by deploy.exclude"
BAD_LINK_OR_SPECIAL_FILE_REASON = "a link that points outside the package, or not a regular file"
PRIVATE_KEY_REASON = "contains a private key"
ACCESS_TOKEN_REASON = "contains an access token"  # noqa: S105 - a reason, not a token
UNREADABLE_REASON = "cannot be read"
RAYIGNORE_REASON = "excluded by .rayignore or excludes"
CLUSTER_FILE_REASON = "the cluster's configuration or state"
CLUSTER_TOKEN_REASON = "contains a cluster's token"  # noqa: S105 - a reason, not a token
HOME_DOTFILE_REASON = "hidden file of the home directory"
DEFAULT_MAX_UPLOAD_BYTES = 500 * 1024**2
MAX_LISTED_PATHS_PER_REASON = 20
MAX_LARGE_PATHS_SHOWN = 5
MIN_SHARE_OF_TOTAL_SIZE = 0.1
MAX_SEARCHED_UNDECIDED_BYTES = 1024**2


@dataclass(frozen=True)
class UploadOptions:
    """Options that control which files are uploaded.

    ``exclude`` holds the patterns from the deploy.exclude setting, and ``ray_excludes`` holds those from a Ray
    runtime environment. ``config`` identifies the cluster whose secrets must not be uploaded. If the upload
    exceeds ``max_bytes``, the error refers the user to the setting named by ``size_limit_config_key``.
    """

    exclude: Sequence[str] = ()
    ray_excludes: Sequence[str] = ()
    include_data_files: bool = False
    config: ConfigManager | None = None
    max_bytes: int | None = DEFAULT_MAX_UPLOAD_BYTES
    size_limit_config_key: str = ""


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

    Git's ignore rules apply, including those in parent directories and in .git/info/exclude. Raises DeploymentError if
    the total size exceeds the limit. The size is checked before the files are searched for secrets. Also raises it
    if a path would be omitted on a guess: for an ambiguous name, as a link, or because it cannot be read.
    """
    root = root.resolve()
    scanner = _TreeScanner(root, options)
    omission_reasons = dict(scanner.walk("", read_inherited_git_rules(root), IgnoreRules()))
    files = {name for name, reason in omission_reasons.items() if not reason}
    # A symlink's target must also be in the package. Otherwise, the link could leak an excluded secret.
    external_symlinks = {
        name for name in files - scanner.explicitly_included_paths if not _resolves_to_selected_file(root, name, files)
    }
    omission_reasons |= dict.fromkeys(external_symlinks, BAD_LINK_OR_SPECIAL_FILE_REASON)
    files -= external_symlinks
    if options.max_bytes and sum((root / name).stat().st_size for name in files) > options.max_bytes:
        config_key_hint = f" ({options.size_limit_config_key})" if options.size_limit_config_key else ""
        raise make_upload_too_large_error(root, files, _format_mib(options.max_bytes) + config_key_hint)
    omission_reasons |= {name: scanner.scan_file_for_secrets(name) for name in files}
    if undecided_paths := scanner.list_undecided_paths(omission_reasons):
        raise make_undecided_error(root, undecided_paths)
    omitted_paths = sorted(OmittedPath(name, reason) for name, reason in omission_reasons.items() if reason)
    return SourceTree(root, tuple(sorted(name for name in files if not omission_reasons[name])), tuple(omitted_paths))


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


def _resolves_to_selected_file(root: Path, relative_path: str, selected_files: Set[str]) -> bool:
    if not (root / relative_path).is_symlink():
        return True
    target = (root / relative_path).resolve()
    return target.is_relative_to(root.resolve()) and target.relative_to(root.resolve()).as_posix() in selected_files


class _TreeScanner:
    """Walks a directory tree and decides which paths to omit from an upload.

    ``explicitly_included_paths`` collects the paths that the user re-included with a ``!`` pattern in .rayignore.
    """

    def __init__(self, root: Path, options: UploadOptions) -> None:
        self.explicitly_included_paths: set[str] = set()
        self._doubts: dict[str, str] = {}
        self._decided_paths: set[str] = set()
        self._rayignore_rules_by_dir: dict[Path, IgnoreRules] = {}
        self._root = root
        self._options = options
        self._deploy_exclude_spec = compile_patterns(options.exclude)
        self._secrets = ClusterSecrets.from_config(options.config)
        self._home = Path.home().resolve()

    def walk(
        self,
        relative_dir: str,
        gitignore_rules: IgnoreRules,
        rayignore_rules: IgnoreRules,
        parent_omission_reason: str = "",
    ) -> Iterator[tuple[str, str]]:
        """Walk a directory recursively, and yield (path, reason for omitting it) pairs.

        The reason is "" for a path that is uploaded. If ``relative_dir`` itself is to be omitted,
        ``parent_omission_reason`` says why.
        """
        directory = self._root / relative_dir
        gitignore_rules, rayignore_rules = (
            gitignore_rules.with_ignore_file(directory, ".gitignore"),
            rayignore_rules.with_ignore_file(directory, ".rayignore"),
        )
        rayignore_rules = (
            rayignore_rules if relative_dir else rayignore_rules.with_patterns(directory, self._options.ray_excludes)
        )
        resolved_dir = directory.resolve()
        self._rayignore_rules_by_dir[directory] = rayignore_rules
        for path in sorted(directory.iterdir()):
            is_directory = os.path.isdir(path)  # noqa: PTH112 - Path.is_dir raises for a link into a closed directory
            rayignore_pattern = rayignore_rules.find_matching_pattern(path, is_directory=is_directory)
            is_explicitly_included = _is_explicitly_included(rayignore_pattern, path.name)
            if is_directory and path.is_symlink():
                is_directory = is_explicitly_included and not _is_loop(path)
            relative_path = relative_dir + path.name + "/" * is_directory
            if is_explicitly_included:
                self.explicitly_included_paths.add(relative_path)
            reason = self._find_omission_reason(relative_path, resolved_dir / path.name, rayignore_pattern)
            # For git, "data/" does not match a link, but its author has still decided about that name.
            if not rayignore_pattern.startswith("!") and (
                parent_omission_reason or gitignore_rules.is_ignored(path, is_directory=os.path.isdir(path))  # noqa: PTH112 - as above
            ):
                self._decided_paths.add(relative_path)
            elif reason == DENYLISTED_REASON:
                self._doubts[relative_path] = self._doubt_name(relative_path, gitignore_rules, rayignore_rules)
            if not reason and not rayignore_pattern.startswith("!"):
                reason = parent_omission_reason or GIT_IGNORED_REASON * gitignore_rules.is_ignored(
                    path, is_directory=is_directory
                )
            if not is_directory:
                yield relative_path, reason or ("" if os.path.isfile(path) else BAD_LINK_OR_SPECIAL_FILE_REASON)  # noqa: PTH113 - as above
            elif not os.access(path, os.R_OK | os.X_OK):
                yield relative_path, reason or UNREADABLE_REASON  # for example, database files created by a container
            elif not reason:
                yield from self.walk(relative_path, gitignore_rules, rayignore_rules)
            elif rayignore_rules.has_negated_pattern_under(path) or (
                reason == GIT_IGNORED_REASON and rayignore_rules.has_unanchored_negated_pattern()
            ):
                child_omission_reasons = dict(self.walk(relative_path, gitignore_rules, rayignore_rules, reason))
                yield from (
                    [(relative_path, reason)]
                    if all(child_omission_reasons.values())
                    else child_omission_reasons.items()
                )
            else:
                yield relative_path, reason

    def scan_file_for_secrets(self, relative_path: str) -> str:
        """Search a file for secrets. Return the reason to omit the file, or "" if it is safe to upload."""
        path = self._root / relative_path
        try:
            if contains_private_key(path):
                return PRIVATE_KEY_REASON
            if contains_any_token(path, self._secrets.tokens):
                return CLUSTER_TOKEN_REASON
            is_explicitly_included = (
                relative_path in self.explicitly_included_paths
                or self._deploy_exclude_spec.check_file(relative_path).include is False
            )
            return ACCESS_TOKEN_REASON if not is_explicitly_included and contains_access_token(path.resolve()) else ""
        except OSError:
            return UNREADABLE_REASON

    def list_undecided_paths(self, omission_reasons: dict[str, str]) -> list[UndecidedPath]:
        """Return the omitted paths that the user has not decided on, and that may be needed on the nodes."""
        undecided_paths = []
        for name, reason in omission_reasons.items():
            path, doubt = self._root / name, self._find_doubt(name, reason)
            if doubt and name not in self._decided_paths and not self._is_secret_or_void(name):
                rules = self._rayignore_rules_by_dir[path.parent]
                directory = rules.find_deciding_directory(path, is_directory=os.path.isdir(path))  # noqa: PTH112 - as above
                undecided_paths.append(UndecidedPath.of(path, directory or self._root, doubt))
        return undecided_paths

    def _doubt_name(self, relative_path: str, gitignore_rules: IgnoreRules, rayignore_rules: IgnoreRules) -> str:
        """Return why a path that is omitted for its name may be needed, or "" if the name leaves no doubt."""
        path = self._root / relative_path
        if not relative_path.endswith("/"):
            return self._doubt_file_name(relative_path)
        if (
            relative_path.lower() not in (*OUTPUT_DIRECTORIES, *DATA_DIRECTORIES)
            or rayignore_rules.has_negated_pattern_under(path)  # the user has chosen among its files
        ):
            return ""
        if not os.access(path, os.R_OK | os.X_OK):
            return UNREADABLE_DOUBT
        for name, reason in self.walk(relative_path, gitignore_rules, rayignore_rules):
            is_candidate = not reason or (name not in self._decided_paths and self._find_doubt(name, reason))
            if is_candidate and not (is_placeholder(Path(name).name) or is_tool_output(self._root, name)):
                return DATA_NAME_DOUBT
        return ""

    def _doubt_file_name(self, relative_path: str) -> str:
        path = self._root / relative_path
        if has_unambiguous_name(path.name) or (path.parent == self._home and path.name.startswith(".")):
            return ""
        if is_secret_or_cache_path(relative_path):
            return SECRET_NAME_DOUBT
        return "" if path.suffix.lower() == ".log" else DATA_NAME_DOUBT  # a log is no part of a deployed project

    def _find_doubt(self, relative_path: str, reason: str) -> str:
        """Return why a path that is omitted for ``reason`` may be needed, or "" if that reason is beyond doubt."""
        if reason == BAD_LINK_OR_SPECIAL_FILE_REASON:
            return self._doubt_link(relative_path)
        return UNREADABLE_DOUBT if reason == UNREADABLE_REASON else self._doubts.get(relative_path, "")

    def _doubt_link(self, relative_path: str) -> str:
        """Return why an omitted link may be needed, or "" if it stands for an excluded directory, such as .venv."""
        path = self._root / relative_path
        if not os.path.isdir(path):  # noqa: PTH112 - as above
            return LINK_DOUBT
        if self._deploy_exclude_spec.match_file(f"{relative_path}/"):
            return ""
        if f"{relative_path.lower()}/" not in OUTPUT_DIRECTORIES and self._is_denylisted(f"{relative_path}/"):
            return ""
        return LOOP_DOUBT if _is_loop(path) else LINK_DOUBT

    def _is_secret_or_void(self, relative_path: str) -> bool:
        """Return whether a path proves to be a secret, or has no content, like a socket or an editor's lock link."""
        path = self._root / relative_path
        target = Path(os.path.realpath(path))
        if path.is_symlink() and (
            has_unambiguous_name(target.name)
            or is_in_secret_directory(target.relative_to(os.path.commonpath([target, self._root])))
            or target in self._secrets.paths
        ):
            return True
        try:
            status = path.stat()
        except OSError as error:
            return not isinstance(error, PermissionError)
        if not stat.S_ISREG(status.st_mode):
            return not stat.S_ISDIR(status.st_mode)
        is_small = status.st_size <= MAX_SEARCHED_UNDECIDED_BYTES
        return is_small and self.scan_file_for_secrets(relative_path) not in {"", UNREADABLE_REASON}

    def _find_omission_reason(self, relative_path: str, path: Path, rayignore_pattern: str) -> str:
        """Return the reason to omit a path, or "" if there is none. Git's ignore rules are not checked here.

        ``rayignore_pattern`` is the .rayignore pattern that matches the path.
        """
        if (is_excluded := self._deploy_exclude_spec.check_file(relative_path).include) is not None:
            return DEPLOY_EXCLUDE_REASON if is_excluded else ""
        if relative_path in self.explicitly_included_paths:
            return ""
        if rayignore_pattern and not rayignore_pattern.startswith("!"):
            return RAYIGNORE_REASON
        if path in self._secrets.paths:
            return CLUSTER_FILE_REASON
        is_excluded_data_path = not (self._options.include_data_files or rayignore_pattern) and is_data_path(
            relative_path
        )
        if is_excluded_data_path or self._is_denylisted(relative_path):
            return DENYLISTED_REASON
        return HOME_DOTFILE_REASON if path.parent == self._home and path.name.startswith(".") else ""

    def _is_denylisted(self, relative_path: str) -> bool:
        path = self._root / relative_path
        if not relative_path.endswith("/"):
            return is_secret_or_cache_path(relative_path)
        if any(
            os.path.lexists(path / environment_marker_file) for environment_marker_file in ("pyvenv.cfg", "conda-meta")
        ):
            return True
        # Below a directory that was included on request, only the subdirectory's own name counts.
        parent = relative_path.removesuffix(f"{path.name}/")
        return is_secret_or_cache_path(
            f"included/{path.name}/" if parent and is_secret_or_cache_path(parent) else relative_path
        )


def _is_loop(link: Path) -> bool:
    return any(ancestor.resolve().is_relative_to(link.resolve()) for ancestor in link.parents)


def _is_explicitly_included(pattern: str, file_name: str) -> bool:
    """Return whether a ``!`` pattern is specific enough to allow the upload of a file that looks like a secret.

    The pattern must name the file (``!.env``) or a type of secret file (``!*.pem``). Broad patterns such as
    ``!config/`` and ``!*.json`` are not enough.
    """
    pattern_basename = pattern[1:].rstrip("/").rpartition("/")[2]
    return pattern.startswith("!") and (
        pattern_basename in {file_name, escape_path(file_name)}
        or (fnmatchcase(file_name, pattern_basename) and is_secret_or_cache_path(pattern_basename))
    )
