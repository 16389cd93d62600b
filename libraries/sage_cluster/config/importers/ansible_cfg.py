"""Reads the default SSH user, port and key for an inventory's hosts from ansible.cfg."""

from __future__ import annotations

import configparser
import os
from pathlib import Path

from sage_cluster.config.document import read_text
from sage_cluster.config.importers.draft import DraftConfig
from sage_cluster.errors import ConfigError

_ANSIBLE_VARIABLE_BY_CFG_OPTION = {
    "remote_user": "ansible_user",
    "remote_port": "ansible_port",
    "private_key_file": "ansible_private_key_file",
}


def read_ssh_defaults(inventory_path: Path, draft: DraftConfig) -> dict[str, str]:
    """Read the SSH defaults from ansible.cfg, and return them as Ansible variables.

    Adds a note to ``draft`` that says which file was used, or that the file could not be read.
    """
    if (file := _find_ansible_cfg(inventory_path)) is None:
        return {}
    parser = configparser.ConfigParser(interpolation=None, strict=False, inline_comment_prefixes=(";",))
    try:
        parser.read_string(read_text(file))
    except (ConfigError, configparser.Error):
        draft.record_omission(str(file), "it cannot be read; check the users, ports and keys below")
        return {}
    value_by_option = {
        key: value
        for key in _ANSIBLE_VARIABLE_BY_CFG_OPTION
        if (value := parser.get("defaults", key, fallback="").strip("'\""))
    }
    if (key_file := value_by_option.get("private_key_file")) and not key_file.startswith("~"):
        value_by_option["private_key_file"] = str(file.absolute().parent / key_file)
    if value_by_option:
        draft.notes.append(f"Defaults from {file}: {', '.join(value_by_option)}.")
    for key in ("ssh_args", "ssh_common_args", "ssh_extra_args"):
        if parser.has_option("ssh_connection", key):
            draft.record_omission(f"{key} of {file}", "write these options into ~/.ssh/config")
    return {_ANSIBLE_VARIABLE_BY_CFG_OPTION[key]: value for key, value in value_by_option.items()}


def _find_ansible_cfg(inventory_path: Path) -> Path | None:
    """Find ansible.cfg in Ansible's usual locations, or in the inventory's directory and the two above it.

    Like Ansible, this skips world-writable directories.
    """
    directories = (Path.cwd(), *inventory_path.absolute().parents[:3])
    candidate_paths = [
        Path(os.environ.get("ANSIBLE_CONFIG", "")).expanduser(),
        *(
            directory / "ansible.cfg"
            for directory in directories
            if directory.is_dir() and not directory.stat().st_mode & 0o002
        ),
        Path.home() / ".ansible.cfg",
        Path("/etc/ansible/ansible.cfg"),
    ]
    return next(filter(os.path.isfile, candidate_paths), None)
