"""Imports a `ray up` cluster file that uses the ``local`` provider.

Reference: https://docs.ray.io/en/latest/cluster/vms/references/ray-cluster-configuration.html
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sage_cluster.config.importers.draft import DraftConfig
from sage_cluster.config.importers.limits import check_limit
from sage_cluster.config.importers.ray_docker import import_docker_section
from sage_cluster.config.importers.start_commands import StartCommandImporter
from sage_cluster.config.shell.redaction import redact_secrets
from sage_cluster.config.shell.syntax import MAX_SCRIPT_LENGTH
from sage_cluster.errors import ConfigError

_SSH_SETTING_BY_AUTH_KEY = {"ssh_user": "user", "ssh_private_key": "key_path", "connect_timeout": "connect_timeout"}
_ROLE_BY_LAUNCHER_KEY = {"head_start_ray_commands": "head", "worker_start_ray_commands": "worker"}


def import_ray_launcher_config(file_name: str, data: Mapping[Any, Any]) -> DraftConfig:
    """Build a draft configuration from a parsed `ray up` cluster file.

    Raises ConfigError if the file lists no machines or is malformed.
    """
    draft = DraftConfig()
    _import_node_addresses(file_name, data["provider"], draft)
    auth_section = get_section(file_name, data, "auth")
    for auth_key, ssh_setting in _SSH_SETTING_BY_AUTH_KEY.items():
        draft.set("ssh", ssh_setting, auth_section.get(auth_key), original_setting_name=f"auth.{auth_key}")
    import_docker_section(get_section(file_name, data, "docker"), draft)
    for key, role in _ROLE_BY_LAUNCHER_KEY.items():
        importer, commands = StartCommandImporter(draft, role), data.get(key) or []
        check_limit(file_name, len(str(commands)), MAX_SCRIPT_LENGTH, f"characters in {key}")
        for command in commands if isinstance(commands, list) else [commands]:
            try:
                importer.import_command(_to_script_text(command))
            except RecursionError as error:
                raise ConfigError(
                    f"{key} is nested too deeply", where=file_name, fix="simplify its commands"
                ) from error
            except ValueError as error:
                raise ConfigError(
                    f"{key} has {redact_secrets(str(command))!r}, expected a command ({error})",
                    where=file_name,
                    fix="correct it there: a command with ': ' in it needs quotes",
                ) from error
    draft.record_omitted_keys(data, {"provider", "auth", "docker", *_ROLE_BY_LAUNCHER_KEY})
    draft.record_omitted_keys(auth_section, _SSH_SETTING_BY_AUTH_KEY)
    return draft


def get_section(file_name: str, data: Mapping[Any, Any], key: str) -> Mapping[Any, Any]:
    """Return the section ``data[key]``, or {} if it is missing. Raises ConfigError if it is not a mapping."""
    section = data.get(key) or {}
    if not isinstance(section, dict):
        raise ConfigError(f"{key} is not a mapping", where=file_name, fix="write 'key: value' lines below it")
    return section


def _to_script_text(command: object) -> str:
    if isinstance(command, dict | list):
        raise ValueError("YAML does not read it as text")  # noqa: TRY004 - an error in the file
    return "" if command is None else str(command)


def _import_node_addresses(file_name: str, provider: Mapping[Any, Any], draft: DraftConfig) -> None:
    if not provider.get("head_ip"):
        provider_type = provider.get("type", "unknown")
        raise ConfigError(
            f"names no machines (provider.type is {provider_type}, without head_ip): "
            "a cloud provider would create them",
            where=file_name,
            fix="create the machines first, then write a file with 'sage-cluster config init' and name them there",
        )
    workers = provider.get("worker_ips") or []
    if not isinstance(workers, list | str):
        raise ConfigError("provider.worker_ips is not a list", where=file_name, fix="write it as [HOST, HOST]")
    draft.workers = list(workers) if isinstance(workers, list) else workers.replace(",", " ").split()
    head = draft.sections["head"]
    head["host"] = provider.get("external_head_ip") or provider["head_ip"]
    if head["host"] != provider["head_ip"]:
        head["bind_host"] = provider["head_ip"]  # SSH uses the external address, Ray the internal one
    draft.record_omitted_keys(provider, {"type", "head_ip", "external_head_ip", "worker_ips"}, "provider.")
