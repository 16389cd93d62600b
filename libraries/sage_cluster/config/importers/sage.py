"""Imports the configuration format of newer SAGE releases.

The format has the ``provider`` and ``auth`` sections of a `ray up` file, and adds ``ray`` and ``remote`` sections.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sage_cluster.config.importers.draft import DraftConfig
from sage_cluster.config.importers.ray_launcher import get_section, import_ray_launcher_config

SECTIONS_UNIQUE_TO_SAGE = ("ray", "remote")
_KEY_MAPPING_BY_SAGE_SECTION = {
    "ray": {
        **{key: [("head", key)] for key in ("head_port", "dashboard_port", "dashboard_host", "temp_dir", "log_dir")},
        **{f"worker_{key}": [("worker", key)] for key in ("bind_host", "temp_dir", "log_dir")},
        **{key: [("head", key), ("worker", key)] for key in ("num_cpus", "num_gpus", "object_store_memory")},
    },
    # SAGE applies `remote` to the head too, whereas sage-cluster applies it only to the workers.
    "remote": {
        **{key: [("head", key), ("remote", key)] for key in ("conda_env", "python_path", "ray_command")},
        "sage_home": [("remote", "sage_home")],
    },
}
_OMISSION_REASON_BY_SAGE_DEFAULT = {
    **{
        ("worker_bind_host", host): "each worker uses the address that leads to the head"
        for host in ("0.0.0.0", "localhost")  # noqa: S104 - compared and never bound
    },
    # SAGE's other default directories are made private, but every Ray on a machine starts in this one.
    ("temp_dir", "/tmp/ray"): "all users can read it, so the head gets a private directory",  # noqa: S108
}


def import_sage_config(file_name: str, data: Mapping[Any, Any]) -> DraftConfig:
    """Build a draft configuration from a parsed SAGE file.

    Raises ConfigError if the file lists no machines or is malformed.
    """
    draft = import_ray_launcher_config(
        file_name,
        {target_key: value for target_key, value in data.items() if target_key not in SECTIONS_UNIQUE_TO_SAGE},
    )
    for section_name, targets_by_sage_key in _KEY_MAPPING_BY_SAGE_SECTION.items():
        section = get_section(file_name, data, section_name)
        for sage_key, targets in targets_by_sage_key.items():
            if reason := _OMISSION_REASON_BY_SAGE_DEFAULT.get((sage_key, str(section.get(sage_key)))):
                draft.record_omission(f"{section_name}.{sage_key}", reason)
                continue
            for target_section, target_key in targets:
                draft.set(
                    target_section,
                    target_key,
                    section.get(sage_key),
                    original_setting_name=f"{section_name}.{sage_key}",
                )
        draft.record_omitted_keys(section, targets_by_sage_key, f"{section_name}.")
    return draft
