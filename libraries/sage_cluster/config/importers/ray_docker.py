"""Imports the `docker:` section of a `ray up` cluster file."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from typing import Any

from sage_cluster.config.importers.draft import DraftConfig
from sage_cluster.config.run_options import parse_run_options

_KEY_PREFIX_BY_SECTION = {"cluster": "", "head": "head_", "worker": "worker_"}


def import_docker_section(docker: Mapping[Any, Any], draft: DraftConfig) -> None:
    """Set the `image` of the cluster, the head and the workers. Variables of the run options go to `env`."""
    for section, prefix in _KEY_PREFIX_BY_SECTION.items():
        if name := docker.get(f"{prefix}image"):
            draft.set(section, "image", {"name": name}, original_setting_name=f"docker.{prefix}image")
    named_sections = {section for section in _KEY_PREFIX_BY_SECTION if "image" in draft.sections[section]}
    roles = [role for role in ("head", "worker") if named_sections & {"cluster", role}]
    imported_keys = {f"{prefix}image" for prefix in _KEY_PREFIX_BY_SECTION.values()}
    if roles:
        common_section = "cluster" if roles == ["head", "worker"] else roles[0]
        section_by_key = {"run_options": common_section, **{f"{role}_run_options": role for role in roles}}
        for key, section in section_by_key.items():
            lines = _import_options(key, docker.get(key) or [], roles if section == "cluster" else [section], draft)
            image = dict(draft.sections[section].get("image", {}))
            if key == "run_options" and docker.get("use_podman"):
                image["engine"] = "podman"
            if lines:
                image["run_options"] = [*image.get("run_options", ()), *lines]
            draft.set(section, "image", image or None, original_setting_name=f"docker.{key}")
        imported_keys |= {"use_podman", *section_by_key}
        draft.notes.append("A container gets GPUs only through num_gpus or its run_options, and runs as the SSH user.")
    draft.record_omitted_keys(docker, imported_keys, "docker.")


def _import_options(key: str, value: object, roles: list[str], draft: DraftConfig) -> list[str]:
    lines = value if isinstance(value, list) else [value]
    try:
        options = parse_run_options(map(str, lines))
    except ValueError as error:
        draft.record_omission(f"docker.{key}", f"expected {error}")
        return []
    kept_lines = []
    for option in options:
        words = [re.sub(r"(?:^|(?<=[:=]))\$(HOME|\{HOME\})(?=[/:]|$)", "~", word) for word in option.words]
        variable, _, text = option.value.partition("=")
        label = f"docker.{key}: {f'{option.name} {variable}' if option.is_env_assignment else ' '.join(option.words)}"
        if re.search("[$`]", text if option.is_env_assignment else " ".join(words)):
            draft.record_omission(label, "no shell expands it; write its value")
        elif option.is_env_assignment:
            for role in roles:
                env = {**draft.sections[role].get("env", {}), variable: text}
                draft.set(role, "env", env, original_setting_name=label)
        elif option.refusal_reason:
            draft.record_omission(label, option.refusal_reason)
        else:
            kept_lines.append(shlex.join(words))
    return kept_lines
