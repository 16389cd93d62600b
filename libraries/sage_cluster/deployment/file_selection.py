"""Decides for each path of a directory whether an upload sends it, omits it, or has to ask the user.

docs/deploy.md states the rule. A directory's path ends with "/" here.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cached_property
from pathlib import Path

from sage_cli.secret_formats import begins_with_private_key, contains_access_token, contains_private_key
from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment import known_names
from sage_cluster.deployment.cluster_secrets import ClusterSecrets
from sage_cluster.deployment.ignore_files import IgnoreRules, escape_path, list_tracked_paths, read_inherited_git_rules
from sage_cluster.deployment.undecided_paths import SENDABLE_DOUBTS, Doubt, UndecidedPath

GIT_IGNORED_REASON = "ignored by git"
DENYLISTED_REASON = "credential, cache or a tool's output"
DEPLOY_EXCLUDE_REASON = "excluded by deploy.exclude"
SPECIAL_FILE_REASON = "a dangling link, or not a regular file"
RAYIGNORE_REASON = "excluded by .rayignore or excludes"
CLUSTER_FILE_REASON = "the cluster's configuration or state"
HOME_DOTFILE_REASON = "hidden file of the home directory"
DEFAULT_MAX_UPLOAD_BYTES = 500 * 1024**2
_CHUNK_BYTES, _CHUNK_OVERLAP_BYTES = 1 << 20, 1 << 12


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


class FileSelection:
    """``reasons`` says for each path why it is omitted, or has its `Doubt`. It is "" for a file that is sent."""

    def __init__(self, root: Path, options: UploadOptions) -> None:
        self._root, self._options, self._home = root, options, Path.home().resolve()
        self._secrets = ClusterSecrets.from_config(options.config)
        self._deploy_rules = IgnoreRules().with_patterns(root, options.exclude)
        self._ray_rules_by_directory: dict[Path, IgnoreRules] = {}
        self._paths_asked_for_by_name: set[str] = set()
        self._targets_of_inner_links: dict[str, str] = {}
        self._originals = dict(self._walk("", read_inherited_git_rules(root), IgnoreRules()))
        self.reasons = {name: why for name, why in self._originals.items() if name not in self._targets_of_inner_links}
        self._own_files = self.list_candidates()
        for link in self._targets_of_inner_links:
            self.reasons |= self._follow(link, link, ())

    def list_candidates(self) -> list[str]:
        """Return the files that are sent, or that the user may ask for after a refusal."""
        sendable = ("", *SENDABLE_DOUBTS)
        return [name for name, reason in self.reasons.items() if reason in sendable and not name.endswith("/")]

    def search_for_secrets(self) -> None:
        """Read each candidate once. The copies behind links have the verdict of their originals."""
        for name in self._own_files:
            try:
                self.reasons[name] = self._find_secret(name) or self.reasons[name]
            except OSError:
                self.reasons[name] = Doubt.UNREADABLE

    def list_undecided_paths(self) -> list[UndecidedPath]:
        undecided_paths = set()
        # One line stands for the data files of a directory, unless it would also send a file that is omitted.
        mixed_groups = {_get_group(name) for name, reason in self.reasons.items() if reason != Doubt.DATA}
        for name, reason in self.reasons.items():
            if isinstance(reason, Doubt):
                path = self._root / name
                rules = self._ray_rules_by_directory[path.parent]
                directory = rules.find_deciding_directory(path, is_directory=name.endswith("/")) or self._root
                is_group = reason == Doubt.DATA and _get_group(name) not in mixed_groups
                undecided_paths.add(UndecidedPath.of(path, directory, reason, is_group=is_group))
        return sorted(undecided_paths)

    @cached_property
    def _tracked_paths(self) -> set[str]:
        return list_tracked_paths(self._root)

    def _walk(
        self, prefix: str, git_rules: IgnoreRules, ray_rules: IgnoreRules, parent_reason: str = ""
    ) -> Iterator[tuple[str, str]]:
        """Yield each path below a directory with its reason. ``parent_reason`` says why that directory is omitted."""
        directory = self._root / prefix
        git_rules = git_rules.with_ignore_file(directory, ".gitignore")
        ray_rules = ray_rules.with_ignore_file(directory, ".rayignore")
        ray_rules = ray_rules.with_patterns(directory, () if prefix else self._options.ray_excludes)
        self._ray_rules_by_directory[directory], real_directory = ray_rules, directory.resolve()
        for path in sorted(directory.iterdir()):
            is_directory = os.path.isdir(path)  # noqa: PTH112 - Path.is_dir raises for a link into a closed directory
            name = prefix + path.name + "/" * is_directory
            pattern = ray_rules.find_matching_pattern(path, is_directory=is_directory)
            is_included, is_link = pattern.startswith("!"), path.is_symlink()
            reason, is_asked_for = self._apply_patterns_and_list(name, real_directory / path.name, pattern)
            if not reason and not is_included:
                reason = parent_reason or GIT_IGNORED_REASON * git_rules.is_ignored(path, is_directory=is_directory)
            is_tracked = reason == GIT_IGNORED_REASON and name.rstrip("/") in self._tracked_paths
            if is_tracked and (is_link or not is_directory):
                reason = ""
            if not reason and not is_directory:
                reason = self._judge_file(name, is_included=is_included, is_asked_for=is_asked_for)
            if is_link and (not reason or isinstance(reason, Doubt)):
                reason = self._judge_link(name, reason, is_asked_for=is_asked_for)
            if not is_directory or (is_link and (reason or not is_asked_for)):
                yield name, reason
            elif not os.access(path, os.R_OK | os.X_OK):
                yield name, reason or Doubt.UNREADABLE  # for example, database files created by a container
            elif not reason:
                yield from self._walk(name, git_rules, ray_rules)
            elif (
                is_tracked
                or ray_rules.has_negated_pattern_under(path)
                or (reason == GIT_IGNORED_REASON and ray_rules.has_unanchored_negated_pattern())
            ):
                children = dict(self._walk(name, git_rules, ray_rules, reason))
                is_omitted = all(why and not isinstance(why, Doubt) for why in children.values())
                yield from [(name, reason)] if is_omitted else children.items()
            else:
                yield name, reason

    def _apply_patterns_and_list(self, name: str, real_path: Path, pattern: str) -> tuple[str, bool]:
        """Return why the user's patterns or the fixed list omit a path, and whether a pattern lifts that list."""
        is_directory = name.endswith("/")
        deploy_pattern = self._deploy_rules.find_matching_pattern(self._root / name, is_directory=is_directory)
        if (deploy_pattern or pattern)[:1] not in {"", "!"}:
            return DEPLOY_EXCLUDE_REASON if deploy_pattern else RAYIGNORE_REASON, False
        last_part = (deploy_pattern or pattern)[1:].rstrip("/").rpartition("/")[2]
        if last_part and last_part in {real_path.name, escape_path(real_path.name)}:
            self._paths_asked_for_by_name.add(name)
            return "", True
        if deploy_pattern or (last_part and fnmatchcase(real_path.name, last_part) and _names_withheld_type(last_part)):
            return "", True
        if real_path in self._secrets.paths:
            return CLUSTER_FILE_REASON, False
        if (
            known_names.is_credential(name)
            or known_names.is_cache(real_path, is_directory=is_directory)
            or (not pattern and known_names.is_tool_output(self._root, name))
        ):
            return DENYLISTED_REASON, False
        return HOME_DOTFILE_REASON * (real_path.name.startswith(".") and real_path.parent == self._home), False

    def _judge_file(self, name: str, *, is_included: bool, is_asked_for: bool) -> str:
        try:
            if not (self._root / name).is_file():
                return SPECIAL_FILE_REASON
        except OSError:
            return Doubt.UNREADABLE
        if not is_asked_for and known_names.is_named_like_secret(name):
            return Doubt.SECRET_NAME
        is_decided = is_asked_for or is_included or self._options.include_data_files
        if not is_decided and known_names.is_data(name.rpartition("/")[2]) and name not in self._tracked_paths:
            return Doubt.DATA
        return ""

    def _judge_link(self, name: str, doubt: str, *, is_asked_for: bool) -> str:
        link, slash = self._root / name, "/" * name.endswith("/")
        target = Path(os.path.realpath(link))
        if slash and any(ancestor.resolve().is_relative_to(target) for ancestor in link.parents):
            return Doubt.LOOP
        if is_asked_for:
            return doubt
        own_part = target.relative_to(os.path.commonpath([target, self._root]))
        paths = [f"{own_part}{slash}", *(f"{parent}/" for parent in own_part.parents[:-1])]
        if target in self._secrets.paths or any(map(known_names.is_credential, paths)):
            return DENYLISTED_REASON
        if not doubt and target.is_relative_to(self._root):
            self._targets_of_inner_links[name] = paths[0]
            return ""
        return doubt or Doubt.LINK

    def _follow(self, link: str, copy: str, outer_targets: tuple[str, ...]) -> Iterator[tuple[str, str]]:
        """Yield the files that a link within the upload stands for, below ``copy``. A zip file cannot hold links."""
        target = self._targets_of_inner_links[link]
        reasons = (self._originals.get(name) for name in (target, *(f"{each}/" for each in Path(target).parents)))
        reason = next((each for each in reasons if each and not isinstance(each, Doubt)), "")
        if target in outer_targets:
            yield link, Doubt.LOOP
        elif reason:
            yield link, reason if reason in {DENYLISTED_REASON, HOME_DOTFILE_REASON} else self._doubt_link(link)
        elif not target.endswith("/"):
            yield copy, ""
        else:
            directory = next(each for each in (self._root / copy).parents if each in self._ray_rules_by_directory)
            all_rules = self._ray_rules_by_directory[directory], self._deploy_rules
            for name, why in self._originals.items():
                if not name.startswith(target) or why:
                    continue
                inner_copy = copy + name.removeprefix(target)
                path, is_directory = self._root / inner_copy, name.endswith("/")
                if any(rules.is_ignored(path, is_directory=is_directory) for rules in all_rules):
                    yield inner_copy, RAYIGNORE_REASON
                elif name in self._targets_of_inner_links:
                    yield from self._follow(name, inner_copy, (*outer_targets, target))
                else:
                    yield inner_copy, ""

    def _doubt_link(self, link: str) -> str:
        self._own_files += [] if link.endswith("/") else [link]
        return Doubt.LINK

    def _find_secret(self, name: str) -> str:
        is_allowed, window = name in self._paths_asked_for_by_name, b""
        with (self._root / name).open("rb") as file:
            while chunk := file.read(_CHUNK_BYTES):
                is_key_file = not window and begins_with_private_key(chunk)
                window = window[-_CHUNK_OVERLAP_BYTES:] + chunk
                if any(token in window for token in self._secrets.tokens):
                    return Doubt.CLUSTER_TOKEN
                if not is_allowed and (is_key_file or contains_private_key(window) or contains_access_token(window)):
                    return Doubt.KEY_OR_TOKEN
        return ""


def _get_group(name: str) -> tuple[str, str]:
    return name.rstrip("/").rpartition("/")[0], name.rstrip("/").rpartition(".")[2]


def _names_withheld_type(pattern: str) -> bool:
    """Return whether a pattern asks for a type of file that is withheld, as ``*.pem`` does and ``*.json`` does not."""
    return known_names.is_named_like_secret(pattern) or known_names.is_cache(Path(pattern), is_directory=False)
