"""Builds wheels from source on the controller."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from platform import python_version

from sage_cluster.deployment.indexes import IndexSettings
from sage_cluster.deployment.platform import NodePlatform, normalize_package_name
from sage_cluster.deployment.project_files import PYPROJECT_FILE_NAME, find_project, read_toml
from sage_cluster.deployment.tools import PIP_COMMAND, UV_COMMAND, run_tool
from sage_cluster.errors import DeploymentError

BUILD_ERROR_ADVICE = (
    "correct it, or build its wheel yourself: deploy a project with --project FILE.whl, "
    "and name a dependency's wheel in the requirements or put it into deploy.wheels"
)
# A clone without files, so that a build can ask git for the version, but cannot package what is omitted.
_CLONE_SCRIPT = """git clone -q --shared --no-checkout "$0" .clone && mv .clone/.git . && rmdir .clone &&
git read-tree HEAD && git ls-files -z --deleted | git update-index -z --assume-unchanged --stdin"""


def query_git(root: Path) -> list[str]:
    """Return the repository's root, the project's path in it, and its commit; nothing if the version is not git's."""
    pyproject = read_toml(root / PYPROJECT_FILE_NAME)
    tools = pyproject.get("tool", {})
    if "version" not in pyproject.get("project", {}) and (
        "poetry" not in tools or "poetry-dynamic-versioning" in tools
    ):
        with suppress(DeploymentError):
            script = "git rev-parse --show-toplevel --show-prefix && git describe --tags --long --always"
            return run_tool(["sh", "-c", script], {}, "", "", root).stdout.splitlines()
    return []


def clone_history(repository: str, directory: Path) -> None:
    run_tool(["sh", "-c", _CLONE_SCRIPT, repository], {}, f"clone {repository}", BUILD_ERROR_ADVICE, directory)


def build_directory(root: Path, copy: Path, python: str, settings: IndexSettings, target: Path) -> None:
    """Build the project ``root`` from a copy of its files, into the directory ``target``. Raises DeploymentError."""
    project = find_project(root / PYPROJECT_FILE_NAME) if (root / PYPROJECT_FILE_NAME).is_file() else None
    if not project or project.tool != "uv" or not (project.own_sources or project.has_own_indexes):
        build_with_pip([str(copy)], python, settings, target, str(root))
        return
    for line in read_toml(project.file, "build-system").get("requires", ()):
        if (name := normalize_package_name(re.split(r"[^\w.-]", line)[0])) in project.own_sources:
            raise DeploymentError(
                f"the build needs {name}, which has a source of its own", where=str(root), fix=BUILD_ERROR_ADVICE
            )
    argv = [*UV_COMMAND, "build", "--wheel", "--no-sources", "--python", python, "--out-dir", str(target), str(copy)]
    environ = settings.build_uv_environ() | {"UV_CONSTRAINT": None}
    if settings.is_enabled("no-index"):
        argv.append("--no-index")
        environ["UV_FIND_LINKS"] = ",".join(settings.values.get("find-links", "").split())
    run_tool(argv, environ, f"build {root}", BUILD_ERROR_ADVICE, root)


def build_with_pip(
    arguments: list[str],
    python: str,
    settings: IndexSettings,
    target: Path,
    name: str,
    environ: Mapping[str, str] | None = None,
) -> None:
    argv = [*PIP_COMMAND, *["--python", python] * (python != sys.executable), "wheel", "--no-deps"]
    argv += ["--ignore-requires-python", "--wheel-dir", str(target), *arguments]
    run_tool(argv, {**settings.build_pip_environ(), **(environ or {})}, f"build {name}", BUILD_ERROR_ADVICE)


def build_for_platform(build: Callable[[str], Path], platform: NodePlatform, *, check_libc: bool = True) -> Path:
    """Call ``build`` with this Python, and again with the nodes' release if the wheel does not run on them.

    Raises DeploymentError if no wheel fits. An extension may need the C library of the machine that built it.
    """
    wheel, release = build(sys.executable), platform.marker_environment["python_version"]
    name, is_native = wheel.name.partition("-")[0], not wheel.name.endswith("-any.whl")
    machine, libc = (
        os.uname().machine,
        os.confstr_names.get("CS_GNU_LIBC_VERSION") and os.confstr("CS_GNU_LIBC_VERSION"),
    )
    builder_tag = f"x-0-py3-none-manylinux_{(libc or '').removeprefix('glibc ').replace('.', '_')}_{machine}.whl"
    if is_native and (platform.machine != machine or (check_libc and not platform.choose_wheel([builder_tag]))):
        raise DeploymentError(
            f"{name} has an extension, and one built on {machine} with {libc} does not run on {platform.summary}",
            fix="build its wheel on a machine like the nodes, and name it in the requirements or in --project",
        )
    if not platform.choose_wheel([wheel.name]):
        task = (
            f"find Python {release} to build {name} for the nodes; they cannot use what Python {python_version()} built"
        )
        advice = f"install Python {release} on this machine, for example with 'uv python install {release}'"
        found = run_tool([*UV_COMMAND, "python", "find", "--no-project", "--no-config", release], {}, task, advice)
        wheel = build(found.stdout.strip())
    if not platform.choose_wheel([wheel.name]):
        raise DeploymentError(f"{wheel.name} does not run on {platform.summary}", fix=BUILD_ERROR_ADVICE)
    return wheel
