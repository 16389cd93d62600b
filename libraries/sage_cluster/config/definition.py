"""Extracts a cluster's shared settings from a configuration, and applies them to a configuration.

Several people can manage one cluster, each with their own configuration file. The settings that they share are called
the cluster definition. The definition is a flat mapping. Each worker, environment variable, job and application has its
own key, so two people can change different items without a conflict.

SSH credentials, timeouts, and local paths and commands are not shared.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from sage_cluster.config.node_settings import NodeSettings, Section
from sage_cluster.config.schema import Config, HeadConfig, RemoteConfig

SettingKey = tuple[str, ...]
WORKER_ENTRY_SECTION = "member"
WORKER_GROUPS_SECTION = "worker_groups"
JOB_SECTION = "job"
APPLICATION_SECTION = "application"
SERVE_SECTION = "serve"
SECTIONS_AFFECTING_HEAD = ("head", "recovery", "cluster")
SECTIONS_AFFECTING_WORKERS = ("worker", "remote", WORKER_GROUPS_SECTION)
JOB_AND_SERVE_SECTIONS = (JOB_SECTION, APPLICATION_SECTION, SERVE_SECTION)
AUTH_TOKEN_KEY: SettingKey = ("cluster", "auth_token_path")
"""The key that records whether the cluster requires a token. The path is not shared, because it differs by operator."""
AUTH_KEY: SettingKey = ("cluster", "auth")
"""The key that records that an operator has turned the token off, so that a colleague's default does not undo it."""
IS_LOGIN_FROM_CLUSTER_KEY = "is_learned"
"""The flag for a worker whose SSH address and user were read from the cluster and are not in the local file."""

_DICT_VALUED_SETTINGS = ("env", "resources", "labels")
_SHARED_NODE_KEYS = NodeSettings.model_fields.keys() - {"user", "key_path"}
_SHARED_KEYS_BY_SECTION = {
    # The head's address and directory are not shared: they are needed to find the shared definition in the first place.
    "head": HeadConfig.model_fields.keys() - {"user", "key_path", "host", "ssh_port", "temp_dir"},
    "worker": _SHARED_NODE_KEYS,
    "remote": set(RemoteConfig.model_fields),
    "recovery": {"keep_workers"},
    "cluster": {"auth", "auth_fallback", "keepalive", "image", "python_version", "ray_version"},
}
_SHARED_WORKER_ENTRY_KEYS = {*_SHARED_NODE_KEYS, "host", "port", "user", "group"}


def extract_shared_settings(config: Config, serve_config: Any) -> dict[SettingKey, Any]:  # noqa: ANN401 - a Serve config, or None
    """Return the settings that are shared by everyone who manages the cluster.

    The result is a flat mapping with keys such as ``("head", "num_cpus")``. Default values are omitted.
    """
    shared_settings: dict[SettingKey, Any] = {}
    for name, keys in _SHARED_KEYS_BY_SECTION.items():
        shared_settings.update(
            _flatten_settings((name,), getattr(config, name).model_dump(include=keys, exclude_defaults=True))
        )
    if "keepalive" in config.cluster.model_fields_set:  # earlier releases have another default
        shared_settings["cluster", "keepalive"] = config.cluster.keepalive
    if config.cluster.auth_token_path:
        shared_settings.pop(AUTH_KEY, None)
        shared_settings[AUTH_TOKEN_KEY] = True
    for name, group in config.worker_groups.items():
        shared_settings.update(
            _flatten_settings(
                (WORKER_GROUPS_SECTION, name), group.model_dump(include=_SHARED_NODE_KEYS, exclude_unset=True)
            )
        )
    shared_settings.update(
        {
            (WORKER_ENTRY_SECTION, name): _select_shared_settings(worker_entry)
            for name, worker_entry in dump_workers_by_name(config).items()
        }
    )
    for name, job in config.work.jobs.items():
        shared_settings[JOB_SECTION, name] = job.definition
    if serve_config:
        shared_settings.update(
            {(SERVE_SECTION, str(key)): value for key, value in serve_config.items() if key != "applications"}
        )
        shared_settings.update(
            {(APPLICATION_SECTION, str(app.get("name", "default"))): app for app in serve_config["applications"]}
        )
    return dict(zip(shared_settings, json.loads(json.dumps(list(shared_settings.values()), default=str)), strict=True))


def extract_jobs_and_applications(shared_settings: Mapping[SettingKey, Any]) -> dict[str, Any]:
    """Extract the jobs and Serve applications from a cluster's shared settings. None values are ignored."""
    jobs, applications, serve_options = (
        {key[1]: value for key, value in shared_settings.items() if key[0] == kind and value is not None}
        for kind in JOB_AND_SERVE_SECTIONS
    )
    return {
        "serve": {**serve_options, "applications": [*applications.values()]} if applications else None,
        "jobs": jobs,
    }


def apply_overrides(
    config: Config,
    file_settings: Mapping[SettingKey, Any],
    cluster_overrides: Mapping[SettingKey, Any],
    *,
    mark_logins_from_cluster: bool,
) -> dict[str, Any]:
    """Return ``config`` as a dict, overridden with settings that were read from the cluster.

    ``cluster_overrides`` holds the cluster's settings; a value of None removes a setting. Local-only settings in
    ``cluster_overrides``, such as SSH keys, are ignored, because remote nodes must not control them. ``file_settings``
    must be the result of `extract_shared_settings` for ``config``.

    A worker's SSH login (host, port and user) may come from the cluster and be absent from ``config``. If
    ``mark_logins_from_cluster`` is true, the entry of each such worker gets ``is_learned: True``.
    """
    config_data, worker_entries = _dump_explicit_settings(config), dump_workers_by_name(config)
    logins_in_local_file = {_get_ssh_login(worker_entry) for worker_entry in worker_entries.values()}
    for key, value in cluster_overrides.items():
        if key == AUTH_TOKEN_KEY:
            _set_nested_value(config_data, AUTH_KEY if value else AUTH_TOKEN_KEY, None)
        elif key[0] == WORKER_ENTRY_SECTION and value is None:
            worker_entries.pop(key[1], None)
        elif key[0] == WORKER_ENTRY_SECTION and key[1] != config.head.host:
            worker_entries[key[1]] = {
                **_select_shared_settings(value),
                "key_path": worker_entries.get(key[1], {}).get("key_path"),
            }
        elif key[1] in _SHARED_KEYS_BY_SECTION.get(key[0], ()) or (
            key[0] == WORKER_GROUPS_SECTION and key[2] in _SHARED_NODE_KEYS
        ):
            _set_nested_value(config_data, key, value)
    if any(key[0] in JOB_AND_SERVE_SECTIONS for key in cluster_overrides):
        config_data.setdefault("work", {}).update(extract_jobs_and_applications({**file_settings, **cluster_overrides}))
    config_data.get("ssh", {}).pop("workers", None)
    config_data["workers_ssh_hosts"] = []
    groups = config_data[WORKER_GROUPS_SECTION] = {
        name: {**group, "hosts": []} for name, group in config_data.get(WORKER_GROUPS_SECTION, {}).items()
    }
    for name, worker_entry in worker_entries.items():
        group = worker_entry.pop("group", None)
        hosts = groups.setdefault(group, {"hosts": []})["hosts"] if group else config_data["workers_ssh_hosts"]
        login_origin_entry = (
            {IS_LOGIN_FROM_CLUSTER_KEY: True}
            if mark_logins_from_cluster and _get_ssh_login(worker_entry) not in logins_in_local_file
            else {}
        )
        hosts.append({**worker_entry, "name": None if name == worker_entry["host"] else name, **login_origin_entry})
    return config_data


def format_setting_key(key: SettingKey) -> str:
    """Format a setting's key tuple for display. For example, ``("head", "num_cpus")`` becomes "head.num_cpus".

    The key of a worker, job or application becomes a phrase such as "worker node7".
    """
    if key[0] in (WORKER_ENTRY_SECTION, JOB_SECTION, APPLICATION_SECTION):
        return f"{'worker' if key[0] == WORKER_ENTRY_SECTION else key[0]} {key[1]}"
    return ".".join(key)


def dump_workers_by_name(config: Config) -> dict[str, dict[str, Any]]:
    group_settings_by_worker = {
        worker.place: {"group": name, **({"user": group.user} if group.user else {})}
        for name, group in config.worker_groups.items()
        for worker in group.hosts or ()
    }
    name_by_worker_identity = config.names_by_place
    return {
        name_by_worker_identity[worker.place]: {
            **group_settings_by_worker.get(worker.place, {}),
            **_dump_explicit_settings(worker),
            "port": worker.port,
        }
        for worker in config.workers
    }


def _dump_explicit_settings(section: Section) -> dict[str, Any]:
    return section.model_dump(mode="json", exclude_unset=True, exclude_none=True)


def _select_shared_settings(worker_entry: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in worker_entry.items() if key in _SHARED_WORKER_ENTRY_KEYS}


def _get_ssh_login(worker_entry: Mapping[str, Any]) -> tuple[object, ...]:
    return worker_entry["host"], worker_entry["port"], worker_entry.get("user")


def _flatten_settings(prefix: SettingKey, settings: Mapping[str, Any]) -> Iterator[tuple[SettingKey, Any]]:
    for key, value in settings.items():
        if key in _DICT_VALUED_SETTINGS:
            yield from (((*prefix, key, name), item) for name, item in value.items())
        else:
            yield (*prefix, key), value


def _set_nested_value(data: dict[str, Any], key: SettingKey, value: object) -> None:
    for part in key[:-1]:
        data = data.setdefault(part, {})
    if value is None:
        data.pop(key[-1], None)
    else:
        data[key[-1]] = value
