"""Matches paths against the patterns in ``.gitignore`` and ``.rayignore`` files, and asks git what it tracks."""

from __future__ import annotations

import codecs
import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from pathspec import GitIgnoreSpec

from sage_cluster.errors import DeploymentError

RANGE_BY_POSIX_CLASS = {"alnum": "0-9A-Za-z", "alpha": "A-Za-z", "digit": "0-9", "xdigit": "0-9A-Fa-f"}
RANGE_BY_POSIX_CLASS |= {"lower": "a-z", "upper": "A-Z", "blank": " \t", "space": " \t", "punct": "!-/:-@^-`{-~"}


def compile_patterns(lines: Iterable[str]) -> GitIgnoreSpec:
    """Compile patterns as git does: an invalid one matches nothing, and a reversed range only its first character."""

    def translate_brackets(match: re.Match[str]) -> str:
        text = re.sub(r"\[:(\w+):\]", lambda name: RANGE_BY_POSIX_CLASS.get(name[1], name[0]), match[0])
        return re.sub(r"([^\[])-([^\]])", lambda pair: pair[1] if pair[1] > pair[2] else pair[0], text)

    patterns = []
    for line in lines:
        with suppress(ValueError, re.error):
            translated = re.sub(r"(?<!\\)\[(?:\[:\w+:\]|[^\]])+\]", translate_brackets, line)
            patterns += [each for each in GitIgnoreSpec.from_lines([translated]).patterns if each.include is not None]
    return GitIgnoreSpec(patterns)


def escape_path(path: str) -> str:
    """Return a pattern that matches a path, and that survives being copied from a terminal."""
    escaped = re.sub(r"[][*?\\]", r"\\\g<0>", path)
    return re.sub(r" (?=/|$)", "[ ]", "".join(each if each.isprintable() else "?" for each in escaped))


def _read_ignore_file(path: Path) -> list[str]:
    """Return the lines of a file in UTF-8, UTF-16 or UTF-32. Raises DeploymentError: a guess could upload secrets."""
    try:
        data = path.read_bytes()
    except OSError as error:
        raise DeploymentError(
            f"the ignore file cannot be read: {error.strerror}; nothing was sent", where=str(path), fix="correct it"
        ) from error
    is_utf32 = data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE))
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = data.decode("utf-32" if is_utf32 else "utf-16" if is_utf16 else "utf-8-sig", "replace")
    lines = re.split(r"\r\n?|\n", text)
    if "\0" in text or any("\ufffd" in line and not line.startswith("#") for line in lines):
        raise DeploymentError(
            "the ignore file is not Unicode text; nothing was sent", where=str(path), fix="save it as UTF-8"
        )
    return lines


@dataclass(frozen=True)
class IgnoreRules:
    """The gitignore-style patterns collected from a directory and its parents.

    ``pattern_sets`` has one (directory, pattern lines, compiled patterns) tuple per ignore file, starting with the
    outermost. The patterns are relative to the directory, which is an absolute path.
    """

    pattern_sets: tuple[tuple[Path, tuple[str, ...], GitIgnoreSpec], ...] = ()

    def with_patterns(self, directory: Path, lines: Iterable[str]) -> IgnoreRules:
        """Return a copy of these rules with more patterns added. Invalid patterns are skipped, as in git."""
        if not (spec := compile_patterns(lines)).patterns:
            return self
        return IgnoreRules((*self.pattern_sets, (directory, tuple(str(each.pattern) for each in spec.patterns), spec)))

    def with_ignore_file(self, directory: Path, file_name: str) -> IgnoreRules:
        """Return these rules extended with the patterns in an ignore file. Raises DeploymentError."""
        file = directory / file_name
        if not os.path.lexists(file) or file.is_dir():
            return self
        return self.with_patterns(directory, _read_ignore_file(file))

    def find_matching_pattern(self, path: Path, *, is_directory: bool) -> str:
        """Return the pattern that decides whether a path is ignored, or "" if no pattern matches.

        As in git, the ignore file closest to the path takes precedence.
        """
        for directory, lines, spec in reversed(self.pattern_sets):
            matching_line_index = spec.check_file(path.relative_to(directory).as_posix() + "/" * is_directory).index
            if matching_line_index is not None:
                return lines[matching_line_index].rstrip()
        return ""

    def find_deciding_directory(self, path: Path, *, is_directory: bool) -> Path | None:
        """Return the directory of the closest ignore file that matches a path. Outer files cannot override that one."""
        for directory, _, spec in reversed(self.pattern_sets):
            if spec.check_file(path.relative_to(directory).as_posix() + "/" * is_directory).index is not None:
                return directory
        return None

    def is_ignored(self, path: Path, *, is_directory: bool) -> bool:
        return self.find_matching_pattern(path, is_directory=is_directory)[:1] not in {"", "!"}

    def has_negated_pattern_under(self, path: Path) -> bool:
        """Return whether a negated pattern, such as ``!models/best.pt``, re-includes something inside a directory."""
        for directory, pattern in self._iter_negated_patterns():
            path_parts, pattern_parts = path.relative_to(directory).parts, pattern.strip("/").split("/")
            can_match_descendants = len(pattern_parts) > len(path_parts) or "**" in pattern_parts
            parts_before_double_star = (
                pattern_parts[: pattern_parts.index("**")] if "**" in pattern_parts else pattern_parts
            )
            if (
                parts_before_double_star
                and parts_before_double_star[0].strip("*")
                and can_match_descendants
                and all(map(fnmatchcase, path_parts, parts_before_double_star))
            ):
                return True
        return False

    def has_unanchored_negated_pattern(self) -> bool:
        """Return whether a negated pattern, such as ``!*.pt``, re-includes files at any depth."""
        return any(
            "/" not in pattern.rstrip("/") or pattern.startswith("*") for _, pattern in self._iter_negated_patterns()
        )

    def _iter_negated_patterns(self) -> Iterator[tuple[Path, str]]:
        for directory, lines, _ in self.pattern_sets:
            yield from ((directory, line[1:].rstrip()) for line in lines if line.startswith("!"))


def read_inherited_git_rules(root: Path) -> IgnoreRules:
    """Return the git ignore rules that the directory ``root`` inherits from its enclosing repository.

    ``root`` must be absolute. Outside a repository, the rules are empty.
    """
    repository = next((ancestor for ancestor in (root, *root.parents) if (ancestor / ".git").exists()), None)
    if repository is None:
        return IgnoreRules()
    rules = IgnoreRules().with_ignore_file(repository, str(_locate_global_ignore_file(repository)))
    rules = rules.with_ignore_file(repository, ".git/info/exclude")
    for directory in reversed(root.parents):
        if directory.is_relative_to(repository):
            rules = rules.with_ignore_file(directory, ".gitignore")
    # If the repository ignores the whole directory, treat the directory as a separate project.
    return IgnoreRules() if rules.is_ignored(root, is_directory=True) else rules


def _locate_global_ignore_file(repository: Path) -> Path:
    configured = b""
    if git := shutil.which("git"):
        command = [git, "config", "--path", "--get", "core.excludesFile"]
        configured = subprocess.run(command, cwd=repository, capture_output=True, check=False).stdout.rstrip(b"\n")
    default = Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "git/ignore")  # noqa: PTH111 - no error without a home
    return (repository / (os.fsdecode(configured) or default)).resolve()


def list_tracked_paths(root: Path) -> set[str]:
    """Return the files below ``root`` that git tracks, and their directories. There are none without a repository."""
    if not (git := shutil.which("git")):
        return set()
    # Without a monitor, this command runs nothing that the repository names, so its owner does not matter.
    options = ("-c", "core.fsmonitor=false", "-c", "safe.directory=*")
    command = [git, *options, "ls-files", "-z", "--recurse-submodules"]
    names = os.fsdecode(subprocess.run(command, cwd=root, capture_output=True, check=False).stdout).split("\0")
    return {*names, *(name[: slash.start()] for name in names for slash in re.finditer("/", name))}
