"""Resolves the group memberships and host variables of an Ansible inventory.

Variables are applied in the same order as in Ansible: first `all`, then parent groups, child groups and the host. Files
in the `group_vars` and `host_vars` directories override the variables in the inventory file.
"""

from __future__ import annotations

import os
import re
import string
from collections import defaultdict
from collections.abc import Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from itertools import islice, product
from pathlib import Path
from typing import Any, NamedTuple

from sage_cluster.config.document import parse, read_text
from sage_cluster.config.importers.limits import MAX_HOSTS, MAX_INVENTORY_VALUES, MAX_VALUE_LENGTH, check_limit
from sage_cluster.config.workers import DEFAULT_SSH_PORT
from sage_cluster.errors import ConfigError

_GROUP_KEYS = frozenset({"hosts", "children", "vars"})
_HOST_RANGE_PATTERN = re.compile(r"\[(?:(\d*):(\d+)|([A-Za-z]):([A-Za-z]))(?::([1-9]\d*))?\]")
_HOST_AND_PORT_PATTERN = re.compile(r"((?:[^:\[\]]|\[[^\]]*\])+):(\d+)")
_VARIABLE_FILE_SUFFIXES = ("", ".yml", ".yaml", ".json")


def is_inventory(data: Mapping[Any, Any]) -> bool:
    """Return whether parsed YAML is an Ansible inventory or the output of `ansible-inventory --list`."""
    groups = [group for name, group in data.items() if name != "_meta" and group is not None]
    return all(isinstance(group, dict) and group.keys() <= _GROUP_KEYS for group in groups) and any(
        isinstance(group.get("hosts"), dict) or group.keys() - {"hosts"} for group in groups
    )


class Login(NamedTuple):
    """The parts of ``[USER@]NAME[:PORT]``. An omitted part is empty."""

    user: str
    name: str
    port: str


class Inventory:
    """A parsed Ansible inventory.

    Ansible knows a host by its name alone. Here, a name with another user or port is a further host, as with machines
    behind one address. ``further_logins`` has these hosts.

    ``unreadable_files`` lists the files in `group_vars` and `host_vars` that could not be read. Raises ConfigError if a
    group or host range is malformed, or if the inventory is too large to import.
    """

    def __init__(self, file_name: str, data: Mapping[Any, Any]) -> None:
        self._file_name = file_name
        self._variables_by_host: dict[str, dict[str, Any]] = {}
        self._hosts_by_group: dict[str, set[str]] = defaultdict(set)
        self._children_by_group: dict[str, set[str]] = defaultdict(set)
        self._variables_by_group: dict[str, dict[str, Any]] = {"all": {}}
        self._variable_file_cache: dict[tuple[str, str], dict[str, Any]] = {}
        self._groups_by_host: dict[str, set[str]] = defaultdict(set)
        self._value_count = 0
        self._first_logins: dict[str, Login] = {}
        self._host_by_login: dict[Login, str] = {}
        self.further_logins: dict[str, Login] = {}
        self.unreadable_files: list[Path] = []
        for name, group in data.items():
            if name != "_meta":
                self._add_group(str(name), group)
        hostvars = self._require_mapping(
            self._require_mapping(data.get("_meta"), "_meta").get("hostvars"), "_meta.hostvars"
        )
        for host in hostvars.keys() & self._variables_by_host.keys():
            self._variables_by_host[host] |= self._require_mapping(hostvars[host], host)
        self._depth_by_group = dict.fromkeys(self._variables_by_group, 1) | {"all": 0}
        self._resolve_group_hierarchy()
        self._position_by_host = {host: position for position, host in enumerate(self._variables_by_host)}

    @property
    def groups(self) -> list[str]:
        """The group names, in the order in which they appear in the inventory."""
        return list(self._variables_by_group)

    def hosts(self, group: str = "all") -> list[str]:
        """Return the hosts of a group and its subgroups, in inventory order."""
        return sorted(
            self._variables_by_host if group == "all" else self._hosts_by_group[group],
            key=self._position_by_host.__getitem__,
        )

    def resolve_host_variables(self, host: str) -> dict[str, Any]:
        """Return a host's variables, including those inherited from its groups."""
        groups = list({"all", *self._groups_by_host[host]})
        groups.sort(key=lambda group: (self._depth_by_group[group], self._get_priority(group), group))
        variable_layers = [
            *(self._variables_by_group[group] for group in groups),
            *(self._load_variable_files("group_vars", group) for group in groups),
            self._variables_by_host[host],
            self._load_variable_files("host_vars", self.get_name(host)),
        ]
        self._count_values_and_check_limit(sum(map(len, variable_layers)))
        return {key: value for layer in variable_layers for key, value in layer.items()}

    def get_name(self, host: str) -> str:
        """Return the name that the inventory gives a host, without user and port."""
        return self.further_logins[host].name if host in self.further_logins else host

    def _identify_host(self, login: Login, listed_names: set[str]) -> str:
        """Return the host that an entry means. ``listed_names`` has the earlier names in the entry's own list.

        Another list may repeat a host without its user or port.
        """
        first = self._first_logins.setdefault(login.name, login)
        full_login = login._replace(port=login.port or str(DEFAULT_SSH_PORT))
        if full_login not in self._host_by_login:
            merged = Login(first.user or login.user, login.name, first.port or login.port)
            is_compatible = login.user in {"", merged.user} and login.port in {"", merged.port}
            if is_compatible and login.name not in listed_names:
                self._first_logins[login.name] = merged
                self._host_by_login[merged._replace(port=merged.port or str(DEFAULT_SSH_PORT))] = login.name
                return login.name
            address = f"[{login.name}]" if ":" in login.name else login.name
            host = self._host_by_login[full_login] = f"{login.user}@{address}:{full_login.port}".removeprefix("@")
            self.further_logins[host] = login
        return self._host_by_login[full_login]

    def _get_priority(self, group: str) -> int:
        priority = str(self._variables_by_group[group].get("ansible_group_priority", ""))
        return int(priority) if len(priority) <= MAX_VALUE_LENGTH and priority.isdecimal() else 1

    def _add_group(self, name: str, content: object) -> None:
        group = self._require_mapping(content, name)
        if unknown_keys := group.keys() - _GROUP_KEYS:
            raise ConfigError(
                f"the group {name} has the key {min(unknown_keys)}, expected hosts, children or vars",
                where=self._file_name,
                fix="move it below one of these",
            )
        self._variables_by_group.setdefault(name, {}).update(self._require_mapping(group.get("vars"), f"{name}.vars"))
        listed_names: set[str] = set()
        for host_pattern, variables in self._index_entries_by_name(group.get("hosts"), f"{name}.hosts").items():
            self._add_hosts(name, host_pattern, self._require_mapping(variables, host_pattern), listed_names)
        for child, child_content in self._index_entries_by_name(group.get("children"), f"{name}.children").items():
            self._children_by_group[name].add(child)
            self._add_group(child, child_content)

    def _add_hosts(self, group: str, pattern: str, variables: Mapping[str, Any], listed_names: set[str]) -> None:
        check_limit(self._file_name, len(pattern), MAX_VALUE_LENGTH, "characters in a host's name")
        user, _, pattern = pattern.rpartition("@")
        variables = {"ansible_user": user, **variables} if user else variables
        port_match = _HOST_AND_PORT_PATTERN.fullmatch(pattern)
        hosts = list(islice(_expand_ranges(port_match[1] if port_match else pattern), MAX_HOSTS + 1))
        if not 0 < len(hosts) <= MAX_HOSTS:
            raise ConfigError(
                f"the range {pattern} is empty, or has more than {MAX_HOSTS} hosts",
                where=self._file_name,
                fix="write it as NAME[FIRST:LAST], such as node[01:12]",
            )
        self._count_values_and_check_limit(len(hosts) * (1 + len(variables) + pattern.count("[")))
        for host in hosts:
            name = host[1:-1] if re.fullmatch(r"\[[^\]]*\]", host) else host  # an IPv6 address
            name = self._identify_host(Login(user, name, port_match[2] if port_match else ""), listed_names)
            self._variables_by_host.setdefault(name, {}).update(
                {"ansible_port": port_match[2]} if port_match else {}, **variables
            )
            self._hosts_by_group[group].add(name)
            listed_names.add(self.get_name(name))
        check_limit(self._file_name, len(self._variables_by_host), MAX_HOSTS, "hosts")

    def _resolve_group_hierarchy(self) -> None:
        try:
            groups_children_first = list(TopologicalSorter(self._children_by_group).static_order())
        except CycleError as error:
            name = error.args[1][0]
            raise ConfigError(
                f"the group {name} is its own child", where=self._file_name, fix="correct its children"
            ) from error
        for name in groups_children_first:
            for child in self._children_by_group[name]:
                self._count_values_and_check_limit(len(self._hosts_by_group[child]))
                self._hosts_by_group[name] |= self._hosts_by_group[child]
        for name in reversed(groups_children_first):
            for child in self._children_by_group[name]:
                self._depth_by_group[child] = max(self._depth_by_group[child], self._depth_by_group[name] + 1)
        for name, hosts in self._hosts_by_group.items():
            for host in hosts:
                self._groups_by_host[host].add(name)

    def _count_values_and_check_limit(self, num_values: int) -> None:
        self._value_count += num_values
        check_limit(
            self._file_name, self._value_count, MAX_INVENTORY_VALUES, "group memberships and variables over all hosts"
        )

    def _index_entries_by_name(self, value: object, key_path_for_errors: str) -> dict[str, Any]:
        """Normalise a group's ``hosts`` or ``children`` value to a mapping keyed by name.

        The value may be a mapping, a list of names or a single name.
        """
        names = [value] if isinstance(value, str) else value
        names = [_unwrap_ansible_unsafe(name) for name in names] if isinstance(names, list) else names
        if isinstance(names, list) and all(isinstance(name, str) for name in names):
            return dict.fromkeys(names)
        return self._require_mapping(value, key_path_for_errors)

    def _require_mapping(self, value: object, key_path_for_errors: str) -> dict[str, Any]:
        if value is not None and not isinstance(value, dict):
            raise ConfigError(
                f"{key_path_for_errors} is not a mapping",
                where=self._file_name,
                fix="write 'key: value' lines below it",
            )
        return {str(key): _unwrap_ansible_unsafe(item) for key, item in (value or {}).items()}

    def _load_variable_files(self, directory: str, name: str) -> dict[str, Any]:
        if (directory, name) not in self._variable_file_cache:
            variables = self._variable_file_cache[directory, name] = {}
            for file in _find_variable_files(Path(self._file_name).parent / directory, name):
                try:
                    variables |= self._require_mapping(parse(file, read_text(file)).data, str(file))
                except ConfigError:
                    self.unreadable_files.append(file)
        return self._variable_file_cache[directory, name]


def _find_variable_files(directory: Path, name: str) -> list[Path]:
    if "/" in name or not name.strip(".") or not directory.is_dir():
        return []
    base_path = directory / name
    # Use os.path, because pathlib's checks raise an error if a file name is too long.
    files = (
        sorted(base_path.rglob("*"))
        if os.path.isdir(base_path)  # noqa: PTH112
        else [Path(f"{base_path}{suffix}") for suffix in _VARIABLE_FILE_SUFFIXES]
    )
    return [
        file
        for file in filter(os.path.isfile, files)
        if (file == base_path or file.suffix in _VARIABLE_FILE_SUFFIXES) and not file.name.startswith(".")
    ]


def _unwrap_ansible_unsafe(value: object) -> object:
    """Remove the ``__ansible_unsafe`` wrapper that `ansible-inventory --list` puts around untrusted text."""
    return value.get("__ansible_unsafe", value) if isinstance(value, dict) else value


def _expand_ranges(pattern: str) -> Iterator[str]:
    """Expand a pattern such as ``node[01:12]`` or ``rack-[a:f:2]`` into host names."""
    values_per_segment: list[list[str]] = []
    previous_range_end = 0
    for match in _HOST_RANGE_PATTERN.finditer(pattern):
        values_per_segment += [
            [pattern[previous_range_end : match.start()]],
            list(islice(_iter_range_values(match), MAX_HOSTS + 1)),
        ]
        previous_range_end = match.end()
    return map("".join, product(*values_per_segment, [pattern[previous_range_end:]]))


def _iter_range_values(match: re.Match[str]) -> Iterator[str]:
    first_number, last_number, first_letter, last_letter, step = match.groups()
    if last_number:
        zero_padded_width = len(first_number) if first_number.startswith("0") else 0
        return (
            str(number).zfill(zero_padded_width)
            for number in range(int(first_number or 0), int(last_number) + 1, int(step or 1))
        )
    letters = string.ascii_letters
    return iter(letters[letters.index(first_letter) : letters.index(last_letter) + 1 : int(step or 1)])
