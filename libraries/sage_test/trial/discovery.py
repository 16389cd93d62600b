"""Infer an application's type, working directory and dependencies from its files, for `sage-test try`."""

from __future__ import annotations

import fnmatch
import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from sage_apps.spec.job import Job
from sage_apps.spec.kuberay.documents import RAY_JOB
from sage_apps.spec.kuberay.job_code import find_script
from sage_apps.spec.kuberay.manifest import read_manifest
from sage_apps.spec.script import Script
from sage_apps.spec.service import Service, is_config_or_import_path, resolve_module_path
from sage_apps.spec.sources import CONFIG_SUFFIXES, locate_working_directory, resolve_requirements
from sage_apps.spec.versions import read_declared_requirements
from sage_cli import DISTRIBUTION
from sage_harness.vocabulary.paths import locate_path

DEPENDENCY_FILE_NAMES = ("uv.lock", "poetry.lock", "pylock.toml", "pyproject.toml", "requirements.txt")
PACKAGE_BY_IMPORT_NAME = {
    **{name: name for name in ("fastapi", "httpx", "joblib", "lightgbm", "matplotlib", "networkx", "numpy")},
    **{name: name for name in ("optuna", "pandas", "polars", "pyarrow", "scipy", "tqdm", "xgboost")},
    "PIL": "pillow",
    "sklearn": "scikit-learn",
}
"""Maps well-known module names to the packages that provide them.

The package of any other module is not guessed, because a wrong guess could install untrusted code.
"""
RAY_EXTRAS = ("data", "rllib", "serve", "train", "tune")


@dataclass(frozen=True)
class Application:
    """A Ray job or Ray Serve application to test.

    Its fields supply the arguments of the Robot keyword `Submit Job` or `Serve Application`.
    """

    name: str
    is_service: bool
    working_dir: str
    requirements: tuple[str, ...]

    @property
    def kind(self) -> str:
        return "service" if self.is_service else "job"


def discover_application(
    argv: Sequence[str], working_dir: str, requirements: Sequence[str], *, is_service: bool | None, mount: str = ""
) -> Application:
    """Return an Application for the command line ``argv``, inferring any settings that the user left out.

    ``is_service`` is true for a Ray Serve application, false for a job, or None to detect the type. Raises ValueError
    if the application is invalid or cannot be found.
    """
    argv = list(argv[2:] if list(argv[:2]) == ["serve", "run"] and argv[2:] else argv)
    if job := _read_ray_job(argv, working_dir, mount):
        name, is_service, (project_root, entry_points) = shlex.quote(argv[0]), False, job
    elif len(argv) == 1 and is_config_or_import_path(argv[0]):
        name, is_service = argv[0], True
        is_serve_config = name.lower().endswith(CONFIG_SUFFIXES)
        working_dir = working_dir or (
            "." if not is_serve_config and resolve_module_path(Path(), name).is_file() else ""
        )
        # The placeholder requirement allows modules from outside the project. The dry run checks them later, when the
        # real requirements are known.
        service = Service.from_arguments(name, working_dir=working_dir, requirements="ray")
        project_root = service.sources.path
        entry_points = [
            resolve_module_path(project_root, item["import_path"]) for item in service.config["applications"]
        ]
    elif (script_index := _find_script_index(argv)) is not None:
        script_path = locate_path(
            argv[script_index], "script", *([locate_working_directory(working_dir)] if working_dir else [])
        )
        project_root = (
            locate_working_directory(working_dir)
            if working_dir
            else _choose_working_directory(script_path, argv[script_index + 1 :])
        )
        entry_points = [script_path]
        script = Script(script_path)
        may_be_service = is_service or (is_service is None and script_index == 0)
        serve_app_variable = "" if script.calls_serve_run or not may_be_service else script.serve_app_variable_name
        is_service = bool(
            may_be_service
            and (
                serve_app_variable or any(item.calls_serve_run for item in _collect_scripts(project_root, entry_points))
            )
        )
        if not working_dir and (
            serve_app_variable or _script_needs_local_files(project_root, script_path, argv[script_index + 1 :])
        ):
            working_dir, argv[script_index] = os.path.relpath(project_root), os.path.relpath(script_path, project_root)
        module = ".".join(Path(argv[script_index]).with_suffix("").parts)
        name = (
            f"{module}:{serve_app_variable}"
            if serve_app_variable
            else _build_shell_command(argv[script_index:] if is_service else argv)
        )
    else:
        name, is_service, working_dir = _build_shell_command(argv), False, working_dir or "."
        project_root = locate_working_directory(working_dir)
        entry_module_names = argv[2:3] if argv[1:2] == ["-m"] else []
        entry_points = [
            resolve_module_path(project_root, f"{module}{suffix}:_")
            for module in entry_module_names
            for suffix in ("", ".__main__")
        ]
    imported_modules = {
        ".".join(name.split(".")[:2])
        for script in _collect_scripts(project_root, entry_points)
        for name in script.imports
    }
    ray_extras = ",".join(extra_name for extra_name in RAY_EXTRAS if f"ray.{extra_name}" in imported_modules)
    inferred_packages = sorted(
        {PACKAGE_BY_IMPORT_NAME.get(name.partition(".")[0], "") for name in imported_modules} - {""}
    )
    dependencies = [
        *(requirements or _find_dependency_file(project_root, entry_points) or inferred_packages),
        *([f"ray[{ray_extras}]"] if ray_extras else []),
    ]
    return Application(name, is_service, working_dir, tuple(dict.fromkeys(dependencies)))


def _read_ray_job(argv: Sequence[str], working_dir: str, mount: str) -> tuple[Path, list[Path]] | None:
    """Return the working directory and the scripts of a RayJob manifest, or None if ``argv`` names none."""
    if len(argv) != 1 or not argv[0].lower().endswith(CONFIG_SUFFIXES):
        return None
    path = locate_path(
        argv[0], "Serve config or manifest", *([locate_working_directory(working_dir)] if working_dir else [])
    )
    if not (manifest := read_manifest(path)) or manifest.kind != RAY_JOB:
        return None
    sources = Job.from_arguments(shlex.quote(str(path)), working_dir=working_dir, mount=mount).sources
    return sources.path, list(filter(None, [find_script(manifest, sources.path, sources.mounts)]))


def _find_script_index(argv: Sequence[str]) -> int | None:
    index = 0
    if re.fullmatch(r"python[\d.]*", argv[0]):
        index = next((index for index, argument in enumerate(argv) if index and not argument.startswith("-")), 0)
    return index if argv[index].endswith(".py") else None


def _choose_working_directory(script: Path, arguments: Sequence[str]) -> Path:
    """Choose the working directory for a script.

    A script outside the current directory gets its own directory. For any other script, the first matching rule
    applies. If the script's input files are in the current directory, use the current directory. If one of the script's
    ancestors, up to the current directory, has a dependency file such as requirements.txt, use the nearest one. If the
    script imports local modules, use the current directory. Otherwise, use the script's own directory.
    """
    cwd = Path.cwd().resolve()
    script_ancestors_within_cwd = [folder for folder in script.parents if folder.is_relative_to(cwd)]
    folders_with_dependency_file = [
        folder
        for folder in script_ancestors_within_cwd
        if any(_is_app_dependency_file(folder / name) for name in DEPENDENCY_FILE_NAMES)
    ]
    if script_ancestors_within_cwd and _contains_script_input_files(cwd, script, arguments):
        return cwd
    has_local_imports = script_ancestors_within_cwd and len(_collect_scripts(cwd, [script])) > 1
    return next(iter(folders_with_dependency_file), cwd if has_local_imports else script.parent)


def _script_needs_local_files(root: Path, script: Path, arguments: Sequence[str]) -> bool:
    has_input_files = any(_contains_script_input_files(folder, script, arguments) for folder in (root, script.parent))
    return has_input_files or len(_collect_scripts(root, [script])) > 1


def _contains_script_input_files(directory: Path, script: Path, arguments: Sequence[str]) -> bool:
    possible_paths = {*Script(script).possible_input_paths, *(argument.rpartition("=")[2] for argument in arguments)}
    file_names = {entry.name for entry in directory.iterdir()} - {"results"}
    # A path may be put together from pieces: dirname(__file__) + "/data/", "*.csv", f"{day}.csv".
    first_path_components = {re.sub(r"^[./]*/", "", text).partition("/")[0] for text in possible_paths}
    file_name_globs = {
        f"*{path_component}" if path_component.startswith(".") else path_component
        for path_component in first_path_components
        if re.fullmatch(r"[\w*-]*\.\w+", path_component)
    }
    return bool(first_path_components & file_names) or any(
        fnmatch.filter(file_names, pattern) for pattern in file_name_globs
    )


def _collect_scripts(root: Path, entry_points: Sequence[Path]) -> list[Script]:
    """Return the entry point scripts and all project files that they import, directly or indirectly."""
    scripts: dict[Path, Script] = {}
    pending_paths = list(entry_points)
    while pending_paths:
        if (path := pending_paths.pop()) in scripts or not path.is_file():
            continue
        scripts[path] = Script(path)
        for name in scripts[path].imports:
            module_name_parts = name.strip(".").split(".")
            search_directories = (root, path.parent.parent if name.startswith("..") else path.parent)
            pending_paths += [
                resolve_module_path(folder, f"{'.'.join(module_name_parts[: last_part_index + 1])}:_")
                for folder in search_directories
                for last_part_index in range(len(module_name_parts))
            ]
    return list(scripts.values())


def _find_dependency_file(root: Path, entry_points: Sequence[Path]) -> list[str]:
    folders = [
        folder for entry_point in entry_points[:1] for folder in entry_point.parents if folder.is_relative_to(root)
    ] or [root]
    for path in (folder / name for folder in folders for name in DEPENDENCY_FILE_NAMES):
        if _is_app_dependency_file(path):
            declared = read_declared_requirements(resolve_requirements([str(path)]))
            if declared.specifiers or declared.sources or (declared.constraints and declared.projects):
                return [os.path.relpath(path)]
    return []


def _is_app_dependency_file(path: Path) -> bool:
    """Return whether a dependency file exists and lists the dependencies of the application under test.

    A file that mentions sage-cluster-lab and lies next to a ``resources/applications`` directory is rejected. It
    belongs to sage-cluster-lab itself or to a test project, not to the application.
    """
    return path.is_file() and not (
        DISTRIBUTION.encode() in path.read_bytes() and (path.parent / "resources/applications").is_dir()
    )


def _build_shell_command(argv: Sequence[str]) -> str:
    """Join arguments into a shell command for the head node.

    Everything is escaped except $SHARED_DIR, which the head's shell must still expand.
    """

    def quote_argument(argument: str) -> str:
        return '"$SHARED_DIR"'.join(part and shlex.quote(part) for part in argument.split("$SHARED_DIR")) or "''"

    return " ".join(map(quote_argument, argv))
