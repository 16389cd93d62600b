"""Work out a container's environment variables, as the kubelet and KubeRay's operator do."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from sage_apps.spec.kuberay.config_maps import ConfigMaps, format_value

NODE_GROUP_ENV_VAR, HEAD_GROUP_NAME = "RAY_NODE_TYPE_NAME", "headgroup"
"""Ray makes the node label ``ray.io/node-group`` from this variable."""
RAY_SERVICE_TIMEOUTS = {
    "RAY_timeout_ms_task_wait_for_death_info": "0",
    "RAY_gcs_server_request_timeout_seconds": "5",
    "RAY_SERVE_KV_TIMEOUT_S": "5",
}
"""The defaults for every pod of a RayService, from ``setContainerEnvVars`` in the operator's ``common/pod.go``."""
MAX_INSERTED_CHARACTERS = 1 << 20
_REFERENCE_PATTERN = re.compile(r"\$\$|\$\(([^)]{1,253})\)")


@dataclass
class ContainerVariables:
    """A container's environment, as far as the manifest has it."""

    values: dict[str, str] = field(default_factory=dict)
    unknown_names: list[str] = field(default_factory=list)
    """The variables whose values are not in the manifest."""
    incomplete_names: set[str] = field(default_factory=set)
    """The variables in which a ``$(NAME)`` could not be expanded."""
    _inserted_characters: int = 0

    def assign_expanded(self, name: str, text: str) -> None:
        """Set a variable, replacing ``$(NAME)`` by an earlier one, and ``$$`` by ``$``. Raises ValueError."""
        references = list(filter(None, _REFERENCE_PATTERN.findall(text)))
        self._inserted_characters += sum(len(self.values.get(reference, "")) for reference in references)
        if self._inserted_characters > MAX_INSERTED_CHARACTERS:
            raise ValueError(f"its variables expand to more than {MAX_INSERTED_CHARACTERS} characters, at {name}")
        if any(reference not in self.values or reference in self.incomplete_names for reference in references):
            self.incomplete_names.add(name)
        else:
            self.incomplete_names.discard(name)
        self.values[name] = _REFERENCE_PATTERN.sub(
            lambda match: self.values.get(match[1], match[0]) if match[1] else "$", text
        )


def read_variables(container: Mapping[str, Any], config_maps: ConfigMaps) -> ContainerVariables:
    """Read ``envFrom`` and then ``env``. The last entry of a name wins. Raises ValueError."""
    variables = ContainerVariables()
    for source in container.get("envFrom") or ():
        if (content := config_maps.get((source.get("configMapRef") or {}).get("name", ""))) is None:
            variables.unknown_names.append("those of envFrom")
        prefix = source.get("prefix") or ""
        variables.values |= {prefix + key: value.decode() for key, value in (content or {}).items()}
    for entry in container.get("env") or ():
        name, text = entry["name"], format_value(entry.get("value"))
        if text or not entry.get("valueFrom"):
            variables.assign_expanded(name, text)
            continue
        variables.incomplete_names.discard(name)
        reference = entry["valueFrom"].get("configMapKeyRef") or {}
        content = config_maps.get(reference.get("name", ""))
        if content and reference.get("key") in content:
            variables.values[name] = content[reference["key"]].decode()
        elif content is None or not reference.get("optional"):
            variables.values.pop(name, None)
            variables.unknown_names.append(name)
    return variables
