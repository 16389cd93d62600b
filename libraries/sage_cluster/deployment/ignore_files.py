"""Matches paths against the patterns in ``.gitignore`` and ``.rayignore`` files."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from pathspec import GitIgnoreSpec


@dataclass(frozen=True)
class IgnoreRules:
    """The gitignore-style patterns collected from a directory and its parents.

    ``pattern_sets`` has one (directory, pattern lines, compiled patterns) tuple per ignore file, starting with the
    outermost. The patterns are relative to the directory, which is an absolute path.
    """

    pattern_sets: tuple[tuple[Path, tuple[str, ...], GitIgnoreSpec], ...] = ()

    def with_patterns(self, directory: Path, lines: Iterable[str]) -> IgnoreRules:
        """Return a copy of these rules with more patterns added. Invalid patterns are skipped, as in git."""
        valid_lines = []
        for line in lines:
            with suppress(ValueError):
                if any(pattern.include is not None for pattern in GitIgnoreSpec.from_lines([line]).patterns):
                    valid_lines.append(line)
        return IgnoreRules((*self.pattern_sets, (directory, tuple(valid_lines), GitIgnoreSpec.from_lines(valid_lines))))

    def with_ignore_file(self, directory: Path, file_name: str) -> IgnoreRules:
        """Return these rules extended with the patterns in an ignore file. A missing file adds nothing."""
        file = directory / file_name
        if not file.is_file():
            return self
        return self.with_patterns(directory, file.read_text("utf-8-sig", "replace").splitlines())

    def find_matching_pattern(self, path: Path, *, is_directory: bool) -> str:
        """Return the pattern that decides whether a path is ignored, or "" if no pattern matches.

        As in git, the ignore file closest to the path takes precedence.
        """
        for directory, lines, spec in reversed(self.pattern_sets):
            matching_line_index = spec.check_file(path.relative_to(directory).as_posix() + "/" * is_directory).index
            if matching_line_index is not None:
                return lines[matching_line_index].rstrip()
        return ""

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
    rules = IgnoreRules().with_ignore_file(repository, ".git/info/exclude")
    for directory in reversed(root.parents):
        if directory.is_relative_to(repository):
            rules = rules.with_ignore_file(directory, ".gitignore")
    # If the repository ignores the whole directory, treat the directory as a separate project.
    return IgnoreRules() if rules.is_ignored(root, is_directory=True) else rules
