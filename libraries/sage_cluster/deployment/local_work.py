"""Packs the local directories and requirements files needed by the configured jobs and Serve applications."""

from __future__ import annotations

import json
from copy import deepcopy
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment.archive import Archive, pack_archive
from sage_cluster.deployment.job_secrets import (
    SECRETS_MODULE_PREFIX,
    add_secrets_modules,
    pack_secrets_module,
    refuse_exposed_secrets,
)
from sage_cluster.deployment.requirements import read_requirement_lines
from sage_cluster.errors import ConfigError
from sage_cluster.on_node.declared_work.work_paths import PACKAGE_URI_PREFIX, PathReference, find_path_references


@dataclass
class PackedWorkloads:
    """The settings of jobs and Serve applications, together with the zipped directories that they need.

    In ``work_settings``, each packed directory is replaced by the URI of its zip file, and each requirements file by
    its lines. ``archives`` holds the zip files, keyed by source directory and packing options.
    """

    work_settings: dict[str, Any]
    archives: dict[tuple[Path, str, bool], Archive] = field(default_factory=dict)


def pack_workload_files(
    config: ConfigManager, local_work_settings: dict[str, Any], effective_work_settings: dict[str, Any]
) -> PackedWorkloads:
    """Pack the local files that jobs and Serve applications refer to.

    ``effective_work_settings`` lists the jobs and applications to run. ``local_work_settings`` lists those in the local
    configuration file. A path is packed only if both give that same path. For any other path, the head reuses the
    previous upload.

    This restriction is for security: ``effective_work_settings`` may come from remote nodes, which must not be able to
    request arbitrary local files or variables.

    Raises ConfigError or DeploymentError.
    """
    refuse_exposed_secrets(effective_work_settings, str(config.path))
    packed_work, local_work_settings = PackedWorkloads(deepcopy(effective_work_settings)), deepcopy(local_work_settings)
    for work in (packed_work.work_settings, local_work_settings):
        add_secrets_modules(work)
    local_references = find_path_references(local_work_settings)
    for key, reference in find_path_references(packed_work.work_settings).items():
        local_reference = local_references.get(key)
        if not (local_reference and local_reference.is_controller_path and local_reference.value == reference.value):
            continue
        base_dir = _get_workload_base_dir(config, key[0])
        if not local_reference.refers_to_code:
            reference.set_value(_read_requirements_file(base_dir, local_reference))
            continue
        if reference.value.startswith(SECRETS_MODULE_PREFIX):
            archive = Archive(pack_secrets_module(reference.value, config))
            packed_work.archives[config.path, reference.value, True] = archive
            reference.set_value(PACKAGE_URI_PREFIX + archive.name)
            continue
        path = base_dir / Path(local_reference.value).expanduser()
        excludes = local_reference.runtime_env.get("excludes") or []
        if not path.is_dir():
            raise ConfigError(
                f"the {local_reference.field} of {key[0]} {key[1]} is not a directory: {path}",
                where=str(config.path),
                fix="give a directory, relative to the file that names it, or a URI that the nodes can reach",
            )
        is_module = local_reference.field == "py_modules"
        if (archive_key := (path, json.dumps(excludes), is_module)) not in packed_work.archives:
            packed_work.archives[archive_key] = pack_archive(path, config, excludes, is_module=is_module)
        reference.set_value(PACKAGE_URI_PREFIX + packed_work.archives[archive_key].name)
    return packed_work


def _get_workload_base_dir(config: ConfigManager, workload_kind: str) -> Path:
    config_dir, serve_setting = config.path.resolve().parent, config.load().work.serve
    is_defined_in_serve_file = workload_kind == "application" and isinstance(serve_setting, str)
    return (config_dir / Path(serve_setting).expanduser()).parent if is_defined_in_serve_file else config_dir


def _read_requirements_file(base_dir: Path, reference: PathReference) -> list[str]:
    """Read the requirements file that a runtime environment refers to.

    The file is looked up in the environment's working directory first, and then in ``base_dir``.
    """
    requirements_path = Path(reference.value).expanduser()
    path_in_working_dir = (
        base_dir / Path(str(reference.runtime_env.get("working_dir", ""))).expanduser() / requirements_path
    )
    return read_requirement_lines(
        path_in_working_dir if path_in_working_dir.is_file() else base_dir / requirements_path
    )
