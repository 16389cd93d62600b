"""Resolves an Ansible inventory: the hosts of each group, and the variables of each host.

Variables apply in Ansible's order: `all`, parent groups, child groups, the host. Those in `group_vars` and `host_vars`
beside the inventory override the inventory's own.
"""

from __future__ import annotations

import re
import string
from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Any

from sage_cluster.config.document import parse, read_text
from sage_cluster.errors import ConfigError

MAX_HOSTS = 10_000
_PARTS = frozenset({"hosts", "children", "vars"})
_RANGE = re.compile(r"\[(?:(\d*):(\d+)|([A-Za-z]):([A-Za-z]))(?::([1-9]\d*))?\]")
_WITH_PORT = re.compile(r"((?:[^:\[\]]|\[[^\]]*\])+):(\d+)")
_SUFFIXES = ("", ".yml", ".yaml", ".json")


def is_inventory(data: Mapping[Any, Any]) -> bool:
    """Whether YAML data is an inventory, or the output of `ansible-inventory --list`."""
    groups = [group for name, group in data.items() if name != "_meta" and group is not None]
    return all(isinstance(group, dict) and group.keys() <= _PARTS for group in groups) and any(
        isinstance(group.get("hosts"), dict) or group.keys() - {"hosts"} for group in groups
    )


class Inventory:
    """The inventory in the file ``where``. ``unread`` collects the files of variables that could not be read.

    Raises ConfigError for a malformed group or range.
    """

    def __init__(self, where: str, data: Mapping[Any, Any]) -> None:
        self._where = where
        self._hosts: dict[str, dict[str, Any]] = {}
        self._members: dict[str, set[str]] = defaultdict(set)
        self._children: dict[str, set[str]] = defaultdict(set)
        self._variables: dict[str, dict[str, Any]] = {"all": {}}
        self._files: dict[Path, dict[str, Any]] = {}
        self.unread: list[Path] = []
        for name, group in data.items():
            if name != "_meta":
                self._add_group(str(name), group)
        listed = self._mapping(self._mapping(data.get("_meta"), "_meta").get("hostvars"), "_meta.hostvars")
        for host in listed.keys() & self._hosts.keys():
            self._hosts[host] |= self._mapping(listed[host], host)
        self._depths = dict.fromkeys(self._variables, 1) | {"all": 0}
        for name in self._variables:
            self._descend(name, ())

    @property
    def groups(self) -> list[str]:
        """The names of the groups, in the file's order."""
        return list(self._variables)

    def hosts(self, group: str = "all") -> list[str]:
        """The hosts of a group and of its descendants, in the file's order."""
        return [host for host in self._hosts if group == "all" or host in self._members[group]]

    def variables(self, host: str) -> dict[str, Any]:
        """The effective variables of a host."""
        groups = [group for group in self._variables if group == "all" or host in self._members[group]]
        groups.sort(key=lambda group: (self._depths[group], self._priority(group), group))
        layers = [
            *(self._variables[group] for group in groups),
            *(self._from_files("group_vars", group) for group in groups),
            self._hosts[host],
            self._from_files("host_vars", host),
        ]
        return {key: value for layer in layers for key, value in layer.items()}

    def _priority(self, group: str) -> int:
        priority = str(self._variables[group].get("ansible_group_priority", ""))
        return int(priority) if priority.isdecimal() else 1

    def _add_group(self, name: str, content: object) -> None:
        group = self._mapping(content, name)
        if unknown := group.keys() - _PARTS:
            raise ConfigError(
                f"the group {name} has the key {min(unknown)}, expected hosts, children or vars",
                where=self._where,
                fix="move it below one of these",
            )
        self._variables.setdefault(name, {}).update(self._mapping(group.get("vars"), f"{name}.vars"))
        for pattern, variables in self._named(group.get("hosts"), f"{name}.hosts").items():
            self._add_hosts(name, pattern, self._mapping(variables, pattern))
        for child, inner in self._named(group.get("children"), f"{name}.children").items():
            self._children[name].add(child)
            self._add_group(child, inner)

    def _add_hosts(self, group: str, pattern: str, variables: Mapping[str, Any]) -> None:
        with_port = _WITH_PORT.fullmatch(pattern)
        hosts = list(islice(_expanded(with_port[1] if with_port else pattern), MAX_HOSTS + 1))
        if not 0 < len(hosts) <= MAX_HOSTS:
            raise ConfigError(
                f"the range {pattern} is empty, or has more than {MAX_HOSTS} hosts",
                where=self._where,
                fix="write it as NAME[FIRST:LAST], such as node[01:12]",
            )
        for host in hosts:
            name = host[1:-1] if re.fullmatch(r"\[[^\]]*\]", host) else host  # an IPv6 address
            self._hosts.setdefault(name, {}).update({"ansible_port": with_port[2]} if with_port else {}, **variables)
            self._members[group].add(name)

    def _descend(self, name: str, ancestors: tuple[str, ...]) -> None:
        if name in ancestors:
            raise ConfigError(f"the group {name} is its own child", where=self._where, fix="correct its children")
        for child in self._children[name]:
            self._depths[child] = max(self._depths[child], self._depths[name] + 1)
            self._descend(child, (*ancestors, name))
            self._members[name] |= self._members[child]

    def _named(self, value: object, what: str) -> dict[str, Any]:
        """Hosts or children, which may also be a single name or a list of names."""
        names = [value] if isinstance(value, str) else value
        if isinstance(names, list) and all(isinstance(name, str) for name in names):
            return dict.fromkeys(names)
        return self._mapping(value, what)

    def _mapping(self, value: object, what: str) -> dict[str, Any]:
        if value is not None and not isinstance(value, dict):
            raise ConfigError(f"{what} is not a mapping", where=self._where, fix="write 'key: value' lines below it")
        return {str(key): item for key, item in (value or {}).items()}

    def _from_files(self, directory: str, name: str) -> dict[str, Any]:
        base = Path(self._where).parent / directory / name
        if base not in self._files:
            self._files[base] = {}
            files = sorted(base.rglob("*")) if base.is_dir() else [Path(f"{base}{suffix}") for suffix in _SUFFIXES]
            for file in files:
                if file.is_file() and (file == base or file.suffix in _SUFFIXES) and not file.name.startswith("."):
                    try:
                        self._files[base] |= self._mapping(parse(file, read_text(file)).data, str(file))
                    except ConfigError:
                        self.unread.append(file)
        return self._files[base]


def _expanded(pattern: str) -> Iterator[str]:
    """The names of a pattern such as ``node[01:12]`` or ``rack-[a:f:2]``."""
    found = _RANGE.search(pattern)
    if not found:
        yield pattern
        return
    first, last, first_letter, last_letter, step = found.groups()
    letters = string.ascii_letters
    if last:
        width = len(first) if first.startswith("0") else 0
        values: Iterator[str] = (str(at).zfill(width) for at in range(int(first or 0), int(last) + 1, int(step or 1)))
    else:
        values = iter(letters[letters.index(first_letter) : letters.index(last_letter) + 1 : int(step or 1)])
    for value in values:
        for rest in _expanded(pattern[found.end() :]):
            yield f"{pattern[: found.start()]}{value}{rest}"
