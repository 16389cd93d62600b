"""Reads deploy.replaceable, which selects the installed packages that a deployment may override."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from sage_cluster.deployment.platform import normalize_package_name
from sage_cluster.deployment.requirements import is_requirements_file_name, read_requirements
from sage_cluster.errors import DeploymentError


@dataclass(frozen=True)
class Replaceable:
    """The setting's ``entries``, divided by their effect.

    A node's copy of a package in ``names`` is ignored. One that matches ``patterns`` is replaced only if necessary.
    """

    entries: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    patterns: tuple[str, ...] = ()

    @classmethod
    def read(cls, entries: Sequence[str]) -> Replaceable:
        """Read names, patterns with "*", and files of dependencies. Raises DeploymentError."""
        names, patterns = [], []
        for entry in entries:
            if is_requirements_file_name(entry):
                patterns += _list_packages(entry)
            elif not re.fullmatch(r"[\w.*-]+", entry):
                raise DeploymentError(
                    f"'{entry.partition('://')[0]}' is no package name, pattern or file of dependencies",
                    where="deploy.replaceable",
                    fix="write the package's name alone, and put its version into deploy.requirements",
                )
            elif "*" in entry:
                patterns.append(normalize_package_name(entry))
            else:
                names.append(normalize_package_name(entry))
        return cls(tuple(entries), tuple(name for name in names if name != "ray"), tuple(patterns))

    def matches(self, name: str, version: str) -> bool:
        """Return whether a pattern covers an installed package. None covers Ray, or a build such as 2.9+cu124."""
        return name != "ray" and "+" not in version and any(fnmatchcase(name, pattern) for pattern in self.patterns)

    def format_command(self, installed: Iterable[tuple[str, str]]) -> str:
        """Return the command that extends the setting to these (name, version) pairs."""
        entries = dict.fromkeys([*self.entries, *(name if "+" in version else "*" for name, version in installed)])
        return f"sage-cluster config set deploy.replaceable {shlex.quote(json.dumps([*entries], ensure_ascii=False))}"


def _list_packages(file: str) -> list[str]:
    requirements = read_requirements([file])
    lines = [*requirements.specifiers, *requirements.constraints]
    for project in requirements.projects:
        lines += [*project.list_dependencies(), *project.list_locked_versions()]
    return [normalize_package_name(re.split(r"[^\w.-]", line)[0]) for line in lines]
