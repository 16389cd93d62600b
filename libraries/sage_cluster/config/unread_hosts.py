"""Finds hosts that would be ignored because the configuration file lists them under unknown keys."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any

from sage_cluster.config.document import Document, KeyPath
from sage_cluster.config.schema import Config

_HOST_LIST_FIELD_PATTERN = re.compile(r"(.*[_-])?(hosts|workers|nodes|machines|servers|ips|addresses|slaves|inventory)")
_HEAD_FIELD_PATTERN = re.compile(r"(head|master)([_-]?(ip|host|node|addr|address))?")
_ADDRESS_FIELD_PATTERN = re.compile(r"host|hostname|ip|addr|address|ssh_host|ansible_host")
_HOST_SETTING_NAME_PATTERN = re.compile(r"head|head\.host|workers_ssh_hosts|ssh\.workers|worker_groups(\..*\.hosts)?")


def find_unknown_keys_with_hosts(
    config: Config, document: Document, unknown_keys: Iterable[tuple[KeyPath, str]]
) -> Iterator[KeyPath]:
    """Yield the unrecognised configuration keys whose values appear to be host names.

    ``unknown_keys`` holds (unrecognised key, most similar valid key) pairs. If the file has no valid section at all,
    every unrecognised key is yielded, so that the cluster does not silently default to localhost.
    """
    is_head_host_set = "host" in config.head.model_fields_set
    has_no_known_keys = not document.data.keys() & (Config.model_fields.keys() - {"format_version"})
    for key, most_similar_valid_key in unknown_keys:
        value: Any = document.data
        for part in key:
            value = value[part]
        field_name = str(key[-1]).lower()
        looks_like_head_key = _HEAD_FIELD_PATTERN.fullmatch(field_name) or (
            _ADDRESS_FIELD_PATTERN.fullmatch(field_name) and key[:-1] in {(), ("head",), ("ssh",)}
        )
        looks_like_worker_address = _ADDRESS_FIELD_PATTERN.fullmatch(field_name) and key[0] in {
            "worker",
            "worker_groups",
        }
        looks_like_hosts_key = (
            _HOST_LIST_FIELD_PATTERN.fullmatch(field_name)
            or _HOST_SETTING_NAME_PATTERN.fullmatch(most_similar_valid_key)
            or looks_like_worker_address
        )
        if (
            has_no_known_keys
            or (
                _is_nonempty_str_list_or_dict(value)
                and (looks_like_hosts_key or (looks_like_head_key and not is_head_host_set))
            )
            or _appears_to_list_hosts(
                value, search_for_head=not is_head_host_set, search_for_workers=not config.workers
            )
        ):
            yield key


def _is_nonempty_str_list_or_dict(value: object) -> bool:
    return isinstance(value, str | list | dict) and bool(value)


def _appears_to_list_hosts(value: object, *, search_for_head: bool, search_for_workers: bool) -> bool:
    """Return whether an unrecognised configuration section appears to list cluster hosts.

    If ``search_for_head`` is true, a head address under a key such as "master_ip" counts. If ``search_for_workers`` is
    true, a list of workers counts.
    """
    if isinstance(value, list):
        entries = [entry for entry in value if isinstance(entry, dict)]
        return search_for_workers and any(
            _ADDRESS_FIELD_PATTERN.fullmatch(str(name)) for entry in entries for name in entry
        )
    return isinstance(value, dict) and any(
        (
            _is_nonempty_str_list_or_dict(item)
            and (
                (search_for_head and _HEAD_FIELD_PATTERN.fullmatch(name))
                or (search_for_workers and _HOST_LIST_FIELD_PATTERN.fullmatch(name))
            )
        )
        or _appears_to_list_hosts(item, search_for_head=search_for_head, search_for_workers=search_for_workers)
        for name, item in ((str(name).lower(), item) for name, item in value.items())
    )
