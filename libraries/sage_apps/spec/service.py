"""Load the definition of a Ray Serve application from a config file, an import path or a script."""

from __future__ import annotations

import copy
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

from sage_apps.on_node.sage_serve_driver import ALL_ADDRESSES, OPEN_PROXIES_REFUSAL
from sage_apps.spec.job import Job
from sage_apps.spec.kuberay.documents import RAY_JOB
from sage_apps.spec.kuberay.manifest import Manifest, read_manifest
from sage_apps.spec.mounts import parse_mounts
from sage_apps.spec.script import Script
from sage_apps.spec.sources import (
    CONFIG_SUFFIXES,
    PACKAGE_INSTALLER_KEYS,
    ApplicationSources,
    locate_working_directory,
    parse_env_assignments,
    parse_package_list,
    resolve_requirements,
    split_comma_separated,
)
from sage_cli.data import find_project_root
from sage_cli.yaml_reader import YamlReader
from sage_cluster.config.ray_yaml import RayYamlConstructor
from sage_harness.vocabulary.paths import locate_path
from sage_harness.vocabulary.shell_words import split_shell_words

DEFAULT_PORT = 8000
IMPORT_PATH_PATTERN = re.compile(r"([\w.]+)[:.]\w+")


@dataclass(frozen=True)
class Service:
    """The definition of a Ray Serve application.

    ``config`` is the Serve config. ``sources`` holds the application's files and package requirements.

    ``program`` is an optional script (with its arguments) or import path. If ``program`` is set, the application is
    started by running it, and ``config`` is not deployed.
    """

    name: str
    config: Mapping[str, Any]
    sources: ApplicationSources
    program: str = ""
    manifest: Manifest | None = None

    @classmethod
    def from_arguments(
        cls, application: str, *, working_dir: str = "", requirements: str = "", environment: str = "", mount: str = ""
    ) -> Self:
        """Create a service from a Serve config file, an import path or a script.

        Raises ValueError if a file is missing or an argument is invalid.
        """
        if application.strip() and split_shell_words(application)[0].endswith(".py"):
            job = Job.from_arguments(
                application,
                working_dir=working_dir,
                requirements=f"ray[serve],{requirements}",
                environment=environment,
                mount=mount,
            )
            return cls(application, {"applications": []}, job.sources, job.command.removeprefix("python "))
        program, manifest, packages = "", None, ["ray[serve]", *split_comma_separated(requirements)]
        if application.lower().endswith(CONFIG_SUFFIXES):
            config_path = locate_path(
                application, "Serve config", *([locate_working_directory(working_dir)] if working_dir else [])
            )
            config, manifest = _read_config(config_path), read_manifest(config_path)
            directory = (
                locate_working_directory(working_dir) if working_dir else _find_working_directory(config, config_path)
            )
            if manifest:
                directory = _find_manifest_code(manifest, directory)
        elif IMPORT_PATH_PATTERN.fullmatch(application):
            config = {"applications": [{"name": "default", "import_path": application}]}
            directory = locate_working_directory(working_dir) if working_dir else find_project_root()
            script = Script(resolve_module_path(directory, application))
            program = application if script.connects_to_ray_on_import else ""
            packages += script.runtime_env_packages
        else:
            raise ValueError(
                f"'{application}' is neither a Serve config (serve.yaml), an import path (module:app) nor a script"
            )
        for app_config in config["applications"]:
            packages += _pop_runtime_env_packages(app_config)
            for deployment in app_config.get("deployments") or ():
                packages += _pop_runtime_env_packages(deployment.get("ray_actor_options") or {})
        mounts = parse_mounts(split_comma_separated(mount), directory)
        sources = ApplicationSources(
            directory,
            resolve_requirements(packages, directory),
            parse_env_assignments(environment),
            manifest.add_mounts_to(mounts) if manifest else mounts,
        )
        for app_config in config["applications"]:
            if "PYTHONPATH" not in ((app_config.get("runtime_env") or {}).get("env_vars") or {}):
                _check_module_exists(app_config["import_path"], sources)
        return cls(application, config, sources, program, manifest)

    def load_next_version(self, application: str) -> Service:
        """Load the version that this service will be upgraded to.

        The new version inherits this service's requirements, environment variables and mounts. Raises ValueError if the
        upgrade is not possible.
        """
        validate_upgrade_argument(application)
        directory = self.sources.path
        if application.lower().endswith(CONFIG_SUFFIXES):
            config_path = locate_path(application, "Serve config")
            config = _read_config(config_path)
            config_working_directory = _find_working_directory(config, config_path)
            if (manifest := read_manifest(config_path)) and not manifest.remote_working_directories:
                config_working_directory = _find_manifest_code(manifest, config_working_directory)
            if _has_module(
                config_working_directory, _module_path_without_suffix(config["applications"][0]["import_path"])
            ):
                directory = config_working_directory
            config_or_import_path = str(config_path)
        else:
            config_or_import_path = application
        if not self.program:
            new_version = Service.from_arguments(
                config_or_import_path, working_dir=str(directory), requirements=", ".join(self.sources.requirements)
            )
            if not new_version.program:
                return replace(
                    new_version,
                    name=application,
                    sources=replace(
                        new_version.sources, environment=self.sources.environment, mounts=self.sources.mounts
                    ),
                )
        raise ValueError(f"{self.name} cannot be upgraded to {application}: one deploys itself; use two Serve configs")

    @property
    def port(self) -> int:
        return int((self.config.get("http_options") or {}).get("port", DEFAULT_PORT))

    def refuse_opening_proxies(self) -> None:
        """Raise ValueError unless the config puts its proxies on all addresses. A program's driver checks its own."""
        if not self.program and (self.config.get("http_options") or {}).get("host") != ALL_ADDRESSES:
            raise ValueError(f"{self.name} was not deployed: {OPEN_PROXIES_REFUSAL}")

    def build_serve_config(
        self, working_dir: str, environment: Mapping[str, str], python_command: str = ""
    ) -> dict[str, Any]:
        """Return the Serve config, adapted for deployment in the lab.

        ``working_dir`` is the URI of the application's files on the nodes. The HTTP proxies listen on all interfaces,
        so that other machines can reach them. ``python_command`` starts the replicas' processes, if it is given.
        """
        config = copy.deepcopy(dict(self.config))
        config["http_options"] = {**(config.get("http_options") or {}), "host": ALL_ADDRESSES}
        for application in config["applications"]:
            runtime_env = application.get("runtime_env") or {}
            merged_env_vars = {**(runtime_env.get("env_vars") or {}), **environment}
            python_paths = (env_vars.get("PYTHONPATH") for env_vars in (environment, runtime_env.get("env_vars") or {}))
            if python_path := ":".join(filter(None, python_paths)):
                merged_env_vars["PYTHONPATH"] = python_path
            application["runtime_env"] = {**runtime_env, "working_dir": working_dir, "env_vars": merged_env_vars}
            if python_command:
                application["runtime_env"]["py_executable"] = python_command
        return config


def validate_upgrade_argument(application: str) -> None:
    """Raise ValueError unless ``application`` is a valid Serve config file or an import path."""
    if not is_config_or_import_path(application):
        raise ValueError(f"cannot upgrade to '{application}'; name a Serve config or an import path")
    if application.lower().endswith(CONFIG_SUFFIXES):
        _read_config(locate_path(application, "Serve config"))


def is_config_or_import_path(text: str) -> bool:
    """Return whether ``text`` looks like the name of a Serve config file or like an import path."""
    is_file = text.endswith((".py", ".sh")) or Path(text).is_file()
    return text.lower().endswith(CONFIG_SUFFIXES) or (not is_file and bool(IMPORT_PATH_PATTERN.fullmatch(text)))


def resolve_module_path(directory: Path, import_path: str) -> Path:
    """Return the path of the source file for ``import_path`` under ``directory``, whether or not it exists."""
    module = _module_path_without_suffix(import_path)
    candidate_paths = [
        directory / f"{root}{module}{suffix}" for root in ("", "src/") for suffix in (".py", "/__init__.py")
    ]
    return next(filter(Path.is_file, candidate_paths), candidate_paths[0])


def _read_config(config_path: Path) -> dict[str, Any]:
    if (manifest := read_manifest(config_path)) and manifest.kind == RAY_JOB:
        raise ValueError(f"{config_path} is a RayJob, not a service; use 'Submit Job'")
    config = manifest.config if manifest else YamlReader(constructor_class=RayYamlConstructor).read(config_path)[1]
    applications = config.get("applications") if isinstance(config, dict) else None
    if not isinstance(applications, list) or not applications or not all(map(_has_import_path, applications)):
        raise ValueError(
            f"{config_path} is not a Serve config: it needs a list 'applications', each with an 'import_path'"
        )
    if manifest:
        for application in applications:
            runtime_env = application.get("runtime_env") or {}
            env_vars = manifest.variables | (runtime_env.get("env_vars") or {})
            application["runtime_env"] = {**runtime_env, "env_vars": env_vars}
    return dict(config)


def _find_manifest_code(manifest: Manifest, directory: Path) -> Path:
    """Return the directory or ConfigMap with a RayService's modules. Raises ValueError if they need a download."""
    modules = [
        _module_path_without_suffix(application["import_path"]) for application in manifest.config["applications"]
    ]
    modules = [module for module in modules if not module.startswith("ray/")]
    for folder in (directory, *(mount.source for mount in manifest.add_mounts_to(()))):
        if all(_has_module(folder, module) for module in modules):
            return folder
    if urls := manifest.remote_working_directories:
        missing_module = next(module for module in modules if not _has_module(directory, module))
        raise ValueError(
            f"{manifest.path}: {missing_module}.py is not in {directory}, and a lab cannot reach {', '.join(urls)}; "
            "put that code into a directory here, and name it in working_dir="
        )
    return directory


def _has_import_path(application: object) -> bool:
    return isinstance(application, dict) and isinstance(application.get("import_path"), str)


def _find_working_directory(config: Mapping[str, Any], config_path: Path) -> Path:
    """Return the working directory for a Serve config file.

    This is the nearest directory above the file that contains the module of the config's first application. The search
    stops at the project root. If the module is not found, the file's own directory is returned.
    """
    module = _module_path_without_suffix(config["applications"][0]["import_path"])
    parents = [
        directory for directory in config_path.parents if directory.is_relative_to(find_project_root().resolve())
    ]
    return next((directory for directory in parents if _has_module(directory, module)), config_path.parent)


def _module_path_without_suffix(import_path: str) -> str:
    match = IMPORT_PATH_PATTERN.fullmatch(import_path)
    return (match[1] if match else import_path.partition(":")[0]).replace(".", "/")


def _has_module(directory: Path, module: str) -> bool:
    return any((root / f"{module}.py").is_file() or (root / module).is_dir() for root in (directory, directory / "src"))


def _check_module_exists(import_path: str, sources: ApplicationSources) -> None:
    """Raise ValueError if the application's module is missing from the working directory.

    The check is skipped if the module could come from Ray, from a required package or from PYTHONPATH.
    """
    module = _module_path_without_suffix(import_path)
    may_be_external_module = (
        len(sources.requirements) > 1 or module.startswith("ray/") or "PYTHONPATH" in sources.environment
    )
    if not may_be_external_module and not _has_module(sources.path, module):
        actual_path = locate_path(f"{module}.py", "module", sources.path)
        raise ValueError(f"'{import_path}' is not in the working directory {sources.path}, but in {actual_path.parent}")


def _pop_runtime_env_packages(section: dict[str, Any]) -> list[str]:
    """Remove and return the package requirements in the ``runtime_env`` of a Serve config section."""
    runtime_env = section.get("runtime_env") or {}
    return [package for key in PACKAGE_INSTALLER_KEYS for package in parse_package_list(runtime_env.pop(key, None))]
