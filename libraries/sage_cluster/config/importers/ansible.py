"""Imports the hosts of an Ansible inventory, with their SSH addresses, ports, users and keys."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from sage_cluster.config.importers.ansible_cfg import read_ssh_defaults
from sage_cluster.config.importers.ansible_inventory import Inventory
from sage_cluster.config.importers.draft import USE_SSH_KEY_ADVICE, ConfigData, DraftConfig
from sage_cluster.config.importers.limits import MAX_VALUE_LENGTH, check_limit
from sage_cluster.config.workers import DEFAULT_SSH_PORT, make_worker
from sage_cluster.errors import ConfigError

_ANSIBLE_VARIABLES_BY_SETTING = {
    "host": ("ansible_ssh_host", "ansible_host"),
    "port": ("ansible_ssh_port", "ansible_port"),
    "user": ("ansible_ssh_user", "ansible_user"),
    "key_path": ("ansible_ssh_private_key_file", "ansible_private_key_file"),
}
"""Maps each SSH setting to the Ansible variables that can supply it, in order of precedence."""
_SUPPORTED_ANSIBLE_VARIABLES = {
    "ansible_connection",
    "ansible_group_priority",
    *(name for names in _ANSIBLE_VARIABLES_BY_SETTING.values() for name in names),
}
_SKIP_REASON_BY_VARIABLE_REGEX = {
    r"ansible_(ssh_)?pass(word)?": USE_SSH_KEY_ADVICE,
    r"ansible_ssh_(common_|extra_)?args": "write these options into ~/.ssh/config",
    r"ansible_python_interpreter": "set python_path if this Python has Ray",
    r".*": "the configuration has no such setting",
}
_SUPPORTED_CONNECTION_TYPES = frozenset({"ssh", "paramiko", "paramiko_ssh", "smart", "local"})
_HEAD_NAME_PATTERN = re.compile(r"(?<![a-z])(head|master)(s|nodes?)?(?![a-z])", re.IGNORECASE)
_CONTROL_PLANE_GROUP_PATTERN = re.compile(
    r"control[_-]?plane|^(\w+[_-])?(controller|manager)s?$|^((k3s|rke2)_servers?|server)$", re.IGNORECASE
)
_WORKER_GROUP_PATTERN = re.compile(r"worker", re.IGNORECASE)
_TEMPLATE_VARIABLE_PATTERN = re.compile(r"\{\{\s*(\w+)\s*\}\}")


def import_ansible_inventory(file_name: str, data: Mapping[Any, Any], group: str) -> DraftConfig:
    """Build a draft configuration from the hosts of ``group``, or from all hosts if no group is given.

    Raises ConfigError if there are no hosts, or if a host is malformed.
    """
    inventory, draft = Inventory(file_name, data), DraftConfig()
    if group and group not in inventory.groups:
        raise ConfigError(
            f"has no group {group}", where=file_name, fix=f"its groups are: {', '.join(inventory.groups)}"
        )
    selected_hosts = inventory.hosts(group or "all")
    if unselected_hosts := sorted(set(inventory.hosts()) - set(selected_hosts)):
        draft.record_omission(", ".join(unselected_hosts), f"not in the group {group}")
    defaults = read_ssh_defaults(Path(file_name), draft)
    variables_by_host = {host: defaults | inventory.resolve_host_variables(host) for host in selected_hosts}
    node_entry_by_host = {
        host: node
        for host in selected_hosts
        if (node := _build_node_entry(file_name, inventory.get_name(host), variables_by_host[host], draft))
    }
    for host, (user, name, port) in inventory.further_logins.items():
        if host in node_entry_by_host:  # nodes at one address need names of their own
            node_name = "-".join(filter(None, (name, user, port if port or user else str(DEFAULT_SSH_PORT))))
            node_entry_by_host[host]["name"] = re.sub(r"[^\w.-]", "_", node_name, flags=re.ASCII)
    for name in dict.fromkeys(
        name
        for host in node_entry_by_host
        for name in variables_by_host[host]
        if name not in _SUPPORTED_ANSIBLE_VARIABLES
    ):
        draft.record_omission(
            name,
            next(reason for pattern, reason in _SKIP_REASON_BY_VARIABLE_REGEX.items() if re.match(pattern, name)),
        )
    if inventory.groups == ["all", "ungrouped"] and {
        node.get("port", DEFAULT_SSH_PORT) for node in node_entry_by_host.values()
    } - {DEFAULT_SSH_PORT}:
        draft.notes.append("N in HOST:N is read as an SSH port. If it is an MPI process count, remove the ports.")
    if not node_entry_by_host:
        raise ConfigError("is an Ansible inventory without SSH hosts", where=file_name, fix="add the machines there")
    for file in inventory.unreadable_files:
        draft.record_omission(str(file), "it is encrypted or not plain YAML; check the addresses, users and keys below")
    for key in ("user", "key_path"):
        if (
            len(distinct_values := {node.get(key) for node in node_entry_by_host.values()}) == 1
            and None not in distinct_values
        ):
            draft.sections["ssh"][key] = distinct_values.pop()
            for node in node_entry_by_host.values():
                del node[key]
    head = node_entry_by_host.pop(_choose_head(inventory, list(node_entry_by_host), draft))
    draft.sections["head"] = {"ssh_port" if key == "port" else key: head[key] for key in head if key != "name"}
    draft.workers = list(node_entry_by_host.values())
    return draft


def _choose_head(inventory: Inventory, hosts: list[str], draft: DraftConfig) -> str:
    def find_hosts_in_groups(pattern: re.Pattern[str]) -> set[str]:
        return {host for group in inventory.groups if pattern.search(group) for host in inventory.hosts(group)}

    hosts_in_head_groups = find_hosts_in_groups(_HEAD_NAME_PATTERN)
    control_plane_hosts = find_hosts_in_groups(_CONTROL_PLANE_GROUP_PATTERN)
    worker_hosts = find_hosts_in_groups(_WORKER_GROUP_PATTERN)
    head_candidates_by_reason = {
        "the first host in a group named for the head": [host for host in hosts if host in hosts_in_head_groups],
        "the first host named for the head": [host for host in hosts if _HEAD_NAME_PATTERN.search(host)],
        "the first host in the control plane": [host for host in hosts if host in control_plane_hosts],
        "the first host outside the groups of workers": [
            host for host in hosts if worker_hosts and host not in worker_hosts
        ],
        "the first host": hosts,
    }
    reason, head = next(
        (reason, matching_hosts[0]) for reason, matching_hosts in head_candidates_by_reason.items() if matching_hosts
    )
    draft.notes.append(f"The head is {head}, {reason} of the Ansible inventory. A group [head] chooses another.")
    return head


def _build_node_entry(
    file_name: str, inventory_hostname: str, variables: Mapping[str, Any], draft: DraftConfig
) -> ConfigData:
    """Build the configuration entry for a host. The entry is empty if Ansible does not reach the host over SSH."""
    if (
        connection_type := _stringify_and_check_length(
            file_name, variables.get("ansible_connection", "ssh")
        ).rpartition(".")[2]
    ) not in _SUPPORTED_CONNECTION_TYPES:
        draft.record_omission(inventory_hostname, f"its connection is {connection_type}, not SSH")
        return {}
    template_values = {
        **variables,
        "inventory_hostname": inventory_hostname,
        "inventory_dir": str(Path(file_name).absolute().parent),
    }
    node: ConfigData = {"host": inventory_hostname}
    for key, variable_names in _ANSIBLE_VARIABLES_BY_SETTING.items():
        if not (
            variable := next(
                (candidate for candidate in variable_names if variables.get(candidate) not in (None, "")), None
            )
        ):
            continue
        template = _stringify_and_check_length(file_name, variables[variable])
        value = _stringify_and_check_length(
            file_name,
            _TEMPLATE_VARIABLE_PATTERN.sub(
                lambda match: _stringify_and_check_length(file_name, template_values.get(match[1], match[0])), template
            ),
        )
        if not re.search(r"\{[{%]", value):
            node[key] = int(value) if key == "port" and value.isdecimal() else value
        elif key in {"user", "key_path"}:
            draft.record_omission(variable, f"it is a template that only Ansible can evaluate; set ssh.{key}")
        else:
            raise ConfigError(
                f"{variable} of {inventory_hostname} is a template that only Ansible can evaluate",
                where=file_name,
                fix="write its value there",
            )
    if node["host"] != inventory_hostname and re.fullmatch(r"\w[\w.-]*", inventory_hostname, re.ASCII):
        node["name"] = inventory_hostname
    try:
        make_worker(**{"port": DEFAULT_SSH_PORT, **node})
    except ConfigError as error:
        raise ConfigError(
            f"the Ansible host {inventory_hostname}: {error.what}", where=file_name, fix="correct it there"
        ) from error
    return node


def _stringify_and_check_length(file_name: str, value: object) -> str:
    text = str(value)
    check_limit(file_name, len(text), MAX_VALUE_LENGTH, "characters in an SSH setting")
    return text
