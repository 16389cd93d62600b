"""Finds the tool that manages a project's dependencies, and the files that it reads."""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Literal

from packaging.utils import canonicalize_name

from sage_cluster.deployment.indexes import add_login_from_environ
from sage_cluster.errors import DeploymentError

if TYPE_CHECKING:
    from poetry.core.packages.dependency import Dependency

PYPROJECT_FILE_NAME = "pyproject.toml"
Tool = Literal["pip", "uv", "poetry", "pylock"]
_UV_KEYS_WITHOUT_EFFECT = {"package", "managed", "dev-dependencies", "required-version", "build-backend"}


@contextmanager
def explain_malformed_file(path: Path) -> Iterator[None]:
    """Convert the errors of reading a project's file, or of using data of the wrong shape, to DeploymentError."""
    try:
        yield
    except OSError as error:
        raise DeploymentError(
            f"the file cannot be read: {error.strerror}", where=str(error.filename or path), fix="correct its path"
        ) from error
    except (ValueError, AttributeError, LookupError, TypeError, RecursionError) as error:
        reason = f"it has no key {error}" if isinstance(error, KeyError) else error
        raise DeploymentError(
            f"the dependencies cannot be read: {reason}", where=str(path), fix="correct it, or name a requirements file"
        ) from error


def read_toml(path: Path, *keys: str) -> dict[str, Any]:
    """Return a table of a TOML file; it is empty if the table or the file is missing. Raises DeploymentError."""
    with explain_malformed_file(path):
        table = tomllib.loads(path.read_text("utf-8-sig")) if path.is_file() else {}
        for key in keys:
            table = table.get(key, {})
        return dict(table)


@dataclass(frozen=True)
class Project:
    """A project's file of dependencies. ``workspace`` has the root of its uv workspace, and then the members."""

    file: Path
    tool: Tool
    lockfile: Path | None = None
    extras: tuple[str, ...] = ()
    workspace: tuple[Path, ...] = ()

    @property
    def directories(self) -> tuple[Path, ...]:
        return self.workspace or (self.file.parent,)

    @property
    def own_sources(self) -> dict[str, Any]:
        """The entries of [tool.uv.sources] in the whole workspace, by package name."""
        tables = [read_toml(directory / PYPROJECT_FILE_NAME, "tool", "uv", "sources") for directory in self.directories]
        return {canonicalize_name(name): source for table in tables for name, source in table.items()}

    @property
    def uv_settings(self) -> list[dict[str, Any]]:
        """The tables of uv's settings, from the workspace and from the user's own file."""
        user_directory = Path(os.environ.get("XDG_CONFIG_HOME") or "~/.config", "uv").expanduser()
        tables = [read_toml(directory / PYPROJECT_FILE_NAME, "tool", "uv") for directory in self.directories]
        return [*tables, *(read_toml(directory / "uv.toml") for directory in (self.directories[0], user_directory))]

    @property
    def index_urls(self) -> list[str]:
        """The URLs of the indexes that uv's or Poetry's settings name, with their logins."""
        indexes = [("UV_INDEX", index) for table in self.uv_settings for index in table.get("index", ())]
        indexes += [("POETRY_HTTP_BASIC", index) for index in read_toml(self.file, "tool", "poetry").get("source", ())]
        return [
            *(add_login_from_environ(index.get("url", ""), f"{kind}_{index.get('name')}") for kind, index in indexes),
            *filter(None, (table.get("index-url") for table in self.uv_settings)),
            *(url for table in self.uv_settings for url in table.get("extra-index-url", ())),
        ]

    @property
    def has_own_indexes(self) -> bool:
        """Whether the project's own settings name an index."""
        keys = {key for table in self.uv_settings[:-1] for key in table} & {"index", "index-url", "extra-index-url"}
        return bool(keys or read_toml(self.file, "tool", "poetry").get("source"))

    def list_locked_indexes(self) -> set[str]:
        """Return the indexes that uv.lock or poetry.lock takes packages from. Raises DeploymentError."""
        lock = read_toml(self.lockfile) if self.lockfile else {}
        with explain_malformed_file(self.lockfile or self.file):
            sources = [package.get("source", {}) for package in lock.get("package", ())]
            return {one["url"] if one.get("type") == "legacy" else one.get("registry", "") for one in sources} - {""}

    def read_poetry_dependencies(self) -> list[Dependency]:
        """Return the dependencies of the main group and the chosen extras, as Poetry reads them. Raises ValueError."""
        from poetry.core import factory  # noqa: PLC0415 - a supervisor's node has no poetry-core

        # Poetry's own reader refuses a byte order mark.
        content = read_toml(self.file)
        pyproject: Any = SimpleNamespace(data=content, poetry_config=content.get("tool", {}).get("poetry", {}))
        package, extras = factory.Factory.get_package("project", "0"), {*map(canonicalize_name, self.extras)}
        factory.Factory.configure_package(package, pyproject, self.file.parent, with_groups=False)
        return [entry for entry in package.all_requires if not entry.is_optional() or extras & {*entry.in_extras}]

    def list_dependencies(self) -> list[str]:
        """Return the dependencies, with the chosen extras, as lines of a requirements file. Raises DeploymentError."""
        table = read_toml(self.file, "project")
        with explain_malformed_file(self.file):
            if self.tool == "poetry":
                return [dependency.to_pep_508(with_extras=False) for dependency in self.read_poetry_dependencies()]
            lines, extras = table.get("dependencies", []), list(self.extras)
            if not isinstance(lines, list):
                raise DeploymentError(
                    "the dependencies cannot be read: they are no list", where=str(self.file), fix='write ["NAME"]'
                )
            for extra in extras:
                for line in table["optional-dependencies"][extra]:
                    name, _, more_extras = re.split(r"(\[|$)", line, maxsplit=1)
                    if canonicalize_name(name.strip()) != canonicalize_name(table.get("name", "")):
                        lines.append(line)
                    else:  # an extra that includes other extras of its own project
                        extras.extend({*re.findall(r"[\w.-]+", more_extras.partition("]")[0])} - {*extras})
            if self.tool == "pip" and "dependencies" in table.get("dynamic", ()):
                files = read_toml(self.file, "tool")["setuptools"]["dynamic"]["dependencies"]["file"]
                lines += [f"-r {file}" for file in ([files] if isinstance(files, str) else files)]
            return lines

    def list_locked_versions(self) -> list[str]:
        """Return the versions that the lock file takes from an index, as constraints. Raises DeploymentError."""
        lock, lines = read_toml(self.lockfile) if self.lockfile else {}, []
        with explain_malformed_file(self.lockfile or self.file):
            for package in lock.get("package") or lock.get("packages", ()):
                source, marker = package.get("source", {"registry": ""}), package.get("markers", package.get("marker"))
                marker = marker.get("main") if isinstance(marker, dict) else marker
                marker = marker or " or ".join(f"({entry})" for entry in package.get("resolution-markers", ()))
                if "version" in package and ("registry" in source or source.get("type") == "legacy"):
                    lines.append(f"{package['name']}=={package['version']}" + f"; {marker}" * bool(marker))
        return lines


def find_project(path: Path, extras: tuple[str, ...] = ()) -> Project:
    """Return the project of a pyproject.toml or a lock file. Raises DeploymentError."""
    path = path.absolute()
    file = path if path.suffix == ".toml" else path.with_name(PYPROJECT_FILE_NAME)
    with explain_malformed_file(file):
        file.stat()
        if re.fullmatch(r"pylock\.([^.]+\.)?toml", path.name):
            return Project(path, "pylock", path)
        workspace, tools, table = _find_workspace(file.parent), read_toml(file, "tool"), read_toml(file, "project")
        root = workspace[0] if workspace else file.parent
        tool_by_lockfile: dict[Path, Tool] = {root / "uv.lock": "uv", file.with_name("poetry.lock"): "poetry"}
        tool_by_lockfile[file.with_name("pylock.toml")] = "pylock"
        lockfile = path if path != file else next(filter(Path.is_file, tool_by_lockfile), None)
        tool: Tool = "pip"
        if lockfile:
            tool = tool_by_lockfile.get(lockfile, "pip")
        elif workspace or (table and {*tools.get("uv", ())} - _UV_KEYS_WITHOUT_EFFECT):
            tool = "uv"
        elif {"dependencies", "source"} & {*tools.get("poetry", ())}:
            tool = "poetry"
        elif table and (root / "uv.toml").is_file():
            tool = "uv"
        if tool == "pip" and (tools.get("pdm", {}).get("source") or tools.get("rye", {}).get("sources")):
            raise DeploymentError(
                "the package indexes of PDM and Rye cannot be used", where=str(file), fix="export a pylock.toml"
            )
    return Project(file, tool, lockfile, extras, workspace)


def _find_workspace(directory: Path) -> tuple[Path, ...]:
    """Return the root and the members of the uv workspace that a directory belongs to, or an empty tuple."""
    directory = directory.resolve()
    for root in (directory, *directory.parents):
        if os.access(root / PYPROJECT_FILE_NAME, os.R_OK):
            table = read_toml(root / PYPROJECT_FILE_NAME, "tool", "uv", "workspace")
            members, excluded = (
                {path.resolve() for pattern in table.get(key, ()) if Path(pattern).parts for path in root.glob(pattern)}
                for key in ("members", "exclude")
            )
            if table and directory in {root, *members - excluded}:
                return root, *sorted(path for path in members - excluded if (path / PYPROJECT_FILE_NAME).is_file())
    return ()
