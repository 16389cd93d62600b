"""Reads a deployment's requirements from package specifiers and requirements files."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from packaging.requirements import InvalidRequirement, Requirement
from packaging.version import Version

from sage_cluster.deployment.project_files import PROJECT_FILE_SUFFIXES, PYPROJECT_FILE_NAME, read_project_requirements
from sage_cluster.errors import DeploymentError

REQUIREMENTS_FILE_SUFFIXES = (".txt", ".in", *PROJECT_FILE_SUFFIXES)
UNSUPPORTED_DEPENDENCY_FILES = ("setup.py", "setup.cfg", "pipfile", "environment.yml", "environment.yaml")
"""Dependency files that cannot be read.

They are rejected explicitly. Otherwise they would be treated as package names, which anyone could register.
"""
_DOT_REQUIREMENT_PATTERN = re.compile(r"(?:(?:-e|--editable)[ =]*)?\./?(?:\[(.*)\])?")
_INCLUDE_PATTERN = re.compile(r"(-r|--requirement|-c|--constraint)[ =]*(.+)")
_INDEX_OPTION_PATTERN = re.compile(
    r"(-i|--index-url|--extra-index-url|--trusted-host|--no-index|--pre|--prefer-binary)\b.*"
)
_FIND_LINKS_PATTERN = re.compile(r"(?:-f|--find-links)[ =]*(.+)")
_COMMENT_OR_HASH_PATTERN = re.compile(r"(^|\s)#.*|\s--hash[ =]\S+")


@dataclass(frozen=True)
class Requirements:
    """The packages to install, their version constraints, and pip's index options."""

    specifiers: tuple[str, ...] = ()
    constraints: tuple[str, ...] = ()
    options: tuple[str, ...] = ()

    @property
    def names(self) -> list[str]:
        return list(dict.fromkeys(Requirement(specifier).name for specifier in self.specifiers))


def get_ray_serve_constraints(ray_version: str) -> tuple[str, ...]:
    """Return the version constraints that Ray Serve needs but that older Ray releases do not declare."""
    return ("protobuf<7",) if Version(ray_version) < Version("2.56.1") else ()


def is_requirements_file_name(entry: str) -> bool:
    """Return whether a requirements entry is a file name rather than a package specifier."""
    return (
        entry.lower().endswith(REQUIREMENTS_FILE_SUFFIXES) or Path(entry).name.lower() in UNSUPPORTED_DEPENDENCY_FILES
    )


def read_requirements(entries: Iterable[str]) -> Requirements:
    """Read requirements from a list of file names and package specifiers, such as ``ray[serve]``.

    Raises DeploymentError, which reports the file and line number of an invalid entry.
    """
    lines_by_kind: dict[str, list[str]] = {"specifiers": [], "constraints": [], "options": []}
    for entry in entries:
        if is_requirements_file_name(entry):
            for kind, line in _parse_requirements_file(Path(entry).expanduser(), "specifiers", ()):
                lines_by_kind[kind].append(line)
        else:
            lines_by_kind["specifiers"].append(_normalize_specifier(entry, "requirements"))
    return Requirements(**{kind: tuple(dict.fromkeys(lines)) for kind, lines in lines_by_kind.items()})


def _parse_requirements_file(
    path: Path, requirement_kind: str, include_chain: tuple[Path, ...], extras: tuple[str, ...] = ()
) -> Iterator[tuple[str, str]]:
    if path.resolve() in include_chain:
        raise DeploymentError("the requirements file includes itself", where=str(path), fix="remove that line")
    if path.name.lower() in UNSUPPORTED_DEPENDENCY_FILES:
        raise DeploymentError(
            "dependencies cannot be read from this kind of file",
            where=str(path),
            fix="name a requirements file, pyproject.toml, uv.lock or poetry.lock",
        )
    if path.suffix == ".lock" and b"[[package]]" in (path.read_bytes() if path.is_file() else b""):
        yield from _parse_requirements_file(path.with_name(PYPROJECT_FILE_NAME), requirement_kind, include_chain)
        yield from (("constraints", _normalize_specifier(line, str(path))) for line in read_project_requirements(path))
        return
    for line_number, line in (
        [(0, text) for text in read_project_requirements(path, extras)]
        if path.suffix == ".toml"
        else _read_logical_lines(path)
    ):
        if (project_match := _DOT_REQUIREMENT_PATTERN.fullmatch(line)) and path.with_name(
            PYPROJECT_FILE_NAME
        ).is_file():
            project_extras = tuple(re.findall(r"[\w.-]+", project_match[1] or ""))
            yield from _parse_requirements_file(
                path.with_name(PYPROJECT_FILE_NAME), requirement_kind, (*include_chain, path.resolve()), project_extras
            )
        elif include_match := _INCLUDE_PATTERN.fullmatch(line):
            is_constraint = include_match[1] in {"-c", "--constraint"}
            yield from _parse_requirements_file(
                path.parent / include_match[2],
                "constraints" if is_constraint else requirement_kind,
                (*include_chain, path.resolve()),
            )
        elif find_links_match := _FIND_LINKS_PATTERN.fullmatch(line):
            url = (
                find_links_match[1]
                if "://" in find_links_match[1]
                else (path.parent / find_links_match[1]).absolute().as_uri()
            )
            yield "options", f"--find-links {url}"
        elif _INDEX_OPTION_PATTERN.fullmatch(line):
            yield "options", line
        else:
            yield requirement_kind, _normalize_specifier(line, f"{path}:{line_number}" if line_number else str(path))


def _read_logical_lines(path: Path) -> Iterator[tuple[int, str]]:
    """Yield (line number, text) for each logical line of a requirements file. Comments and hashes are removed."""
    try:
        data = path.read_bytes()
    except OSError as error:
        raise DeploymentError(
            f"the requirements file cannot be read: {error.strerror}", where=str(path), fix="correct its path"
        ) from error
    # PowerShell writes the output of `pip freeze` as UTF-16.
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = data.decode("utf-16" if is_utf16 else "utf-8-sig", "replace")
    logical_line = ""
    for line_number, line in enumerate([*text.splitlines(), ""], start=1):
        logical_line += line.removesuffix("\\")
        if not line.endswith("\\"):
            if content := _COMMENT_OR_HASH_PATTERN.sub("", logical_line).strip():
                yield line_number, content
            logical_line = ""


def _normalize_specifier(text: str, location: str) -> str:
    try:
        return str(Requirement(text))
    except InvalidRequirement as error:
        # Show only the first word, because the rest may be a URL that contains a password.
        first_word = re.split(r"\s|://", text.strip())[0]
        raise DeploymentError(
            f"the requirement that begins with '{first_word}' is not a package name with an optional version",
            where=location,
            fix="write it like 'pandas>=2' or 'ray[serve]'; build a local or editable project into a wheel first",
        ) from error


def read_requirement_lines(path: Path, include_chain: tuple[Path, ...] = ()) -> list[str]:
    """Return the lines of a requirements file, with ``-r`` includes expanded. Raises DeploymentError."""
    lines = []
    for _, line in () if path.resolve() in include_chain else _read_logical_lines(path):
        if (include_match := _INCLUDE_PATTERN.fullmatch(line)) and include_match[1] in {"-r", "--requirement"}:
            lines += read_requirement_lines(path.parent / include_match[2], (*include_chain, path.resolve()))
        else:
            lines.append(line)
    return lines
