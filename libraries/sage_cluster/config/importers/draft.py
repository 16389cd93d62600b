"""Collects the settings converted from another tool's file, and lists the items that could not be converted."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

import yaml
from pydantic import ValidationError

from sage_cli.formats import CONFIG_FORMAT_VERSION, FORMAT_VERSION_KEY
from sage_cluster.config.schema import (
    ClusterConfig,
    HeadConfig,
    RemoteConfig,
    SshConfig,
    WorkerConfig,
)
from sage_cluster.config.shell.redaction import redact_secrets

ConfigData = dict[str, Any]

INITIAL_CLUSTER_SECTION: ConfigData = {"log_max_size": "1 GB", "log_max_days": 30}
USE_SSH_KEY_ADVICE = "log in with a key: `sage-cluster setup-ssh` puts it there"
_NO_AUTOSCALING_REASON = "the machines exist already, and no others are made"
_OMISSION_REASON_BY_KEY = {
    "cluster_name": "a cluster is named by its configuration file",
    "setup_commands": "what they install has to be on the nodes; for `module load` and the like see setup_commands",
    "head_setup_commands": "what they install has to be on the head",
    "worker_setup_commands": "what they install has to be on the workers",
    "initialization_commands": "run them on the nodes yourself",
    "file_mounts": "see `sage-cluster deploy` for a project and what it needs",
    "container_name": "each node's container is named after the node",
    "pull_before_run": "an image is pulled only where it is missing; to upgrade, pull it on the head and restart",
    "disable_automatic_runtime_detection": "num_gpus passes the GPUs in",
    "disable_shm_size_detection": "the container has the host's shared memory",
    "password": USE_SSH_KEY_ADVICE,
    "ssh_password": USE_SSH_KEY_ADVICE,
    "ssh_proxy_command": "write it as ProxyCommand into ~/.ssh/config",
    **dict.fromkeys(("min_workers", "max_workers", "upscaling_speed", "idle_timeout_minutes"), _NO_AUTOSCALING_REASON),
}
_MODEL_BY_SECTION: dict[str, type[ClusterConfig | HeadConfig | WorkerConfig | SshConfig | RemoteConfig]] = {
    "head": HeadConfig,
    "worker": WorkerConfig,
    "ssh": SshConfig,
    "remote": RemoteConfig,
    "cluster": ClusterConfig,
}


@dataclass
class DraftConfig:
    """A configuration under construction during `config import`.

    ``notes`` explain the importer's decisions. ``omissions`` has one line for each item that was not imported.
    """

    sections: dict[str, ConfigData] = field(default_factory=lambda: {name: {} for name in _MODEL_BY_SECTION})
    workers: list[Any] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    omissions: list[str] = field(default_factory=list)

    def set(self, section: str, key: str, value: object, *, original_setting_name: str) -> None:
        """Set a configuration key, or record it as not imported if the value is invalid.

        ``original_setting_name`` is the name of the setting in the imported file.
        """
        model = _MODEL_BY_SECTION[section]
        if value is None or value == "":
            return
        if key not in model.model_fields:
            self.record_omission(original_setting_name, f"there is no {section}.{key}")
            return
        try:
            # Validate with the dashboard disabled. Otherwise, a port could be rejected for clashing with a default
            # port, even though a later option may change that default.
            model.model_validate({"dashboard": False, key: value})
        except ValidationError:
            self.record_omission(
                original_setting_name, f"{section}.{key} has to be {model.model_fields[key].description}"
            )
        else:
            self.sections[section][key] = value

    def record_omission(self, item: str, reason: str) -> None:
        """Record that a key, command or option was not imported, and why. Secrets in ``item`` are masked."""
        self.omissions.append(f"{redact_secrets(item)}: {reason}")

    def record_omitted_keys(self, data: Mapping[Any, Any], imported_keys: Collection[str], prefix: str = "") -> None:
        """Record the keys of ``data`` as not imported, except for those in ``imported_keys``.

        Keys with empty values are skipped.
        """
        for key, value in data.items():
            if key not in imported_keys and value not in (None, "", [], {}):
                self.record_omission(
                    f"{prefix}{key}", _OMISSION_REASON_BY_KEY.get(str(key), "the configuration has no such setting")
                )

    def render_yaml(self, source_file_name: str, cluster_settings: ConfigData | None = None) -> str:
        """Render the configuration as YAML text.

        The text begins with comments that give the importer's notes and the items that were not imported.
        ``cluster_settings`` holds extra keys for the `cluster` section.
        """
        omission_lines = ["Left out:", *dict.fromkeys(self.omissions)] if self.omissions else []
        lines = [f"Imported from {source_file_name} by 'sage-cluster config import'.", *self.notes, *omission_lines]
        # A line break in a name would end the comment.
        header = "".join(f"# {''.join(filter(str.isprintable, line))}\n" for line in lines)
        sections = {name: section for name, section in self.sections.items() if section}
        content = {
            FORMAT_VERSION_KEY: CONFIG_FORMAT_VERSION,
            **sections,
            "cluster": INITIAL_CLUSTER_SECTION | self.sections["cluster"] | (cluster_settings or {}),
            "workers_ssh_hosts": self.workers,
        }
        return header + "\n" + yaml.safe_dump(content, sort_keys=False, allow_unicode=True)
