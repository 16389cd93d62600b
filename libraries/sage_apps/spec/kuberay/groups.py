"""Read the head group and the worker groups of a manifest as settings of the managers."""

from __future__ import annotations

import json
import math
import re
import shlex
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sage_apps.spec.generated import check_relative_path
from sage_apps.spec.kuberay.config_maps import ConfigMaps, write_volume
from sage_apps.spec.kuberay.variables import HEAD_GROUP_NAME, NODE_GROUP_ENV_VAR, read_variables

_QUANTITY_FACTORS = {
    "": 1.0,
    "m": 0.001,
    **{unit: 1000.0**power for power, unit in enumerate("kMGTP", start=1)},
    **{f"{unit}i": 1024.0**power for power, unit in enumerate("KMGTP", start=1)},
}
_RESOURCE_BY_ACCELERATOR = {"google.com/tpu": "TPU", "aws.amazon.com/neuroncore": "neuron_cores"}
_NUMERIC_START_PARAMETERS = ("num-cpus", "num-gpus", "memory", "object-store-memory")
_CLUSTER_WIRING_PATTERN = re.compile(
    r"RAY_(ADDRESS|IP|PORT|TMPDIR|REDIS_\w+|AUTH_\w+|ENABLE_K8S_\w+|USE_TLS|TLS_\w+|external_storage_\w+|gcs_storage\w*)"
)
"""Matches the variables that connect Ray to its Kubernetes cluster, and would cut it off in a lab."""
_GROUP_KEYS = {"groupName", "replicas", "minReplicas", "maxReplicas", "numOfHosts", "suspend", "rayStartParams"}
_CONTAINER_KEYS = {"name", "image", "env", "envFrom", "resources", "volumeMounts"}


@dataclass
class NodeGroup:
    """The head or a worker group. ``settings`` has keys of a node's configuration, such as ``num_cpus``."""

    name: str
    count: int
    image: str = ""
    settings: dict[str, Any] = field(default_factory=dict)
    ray_variables: dict[str, str] = field(default_factory=dict)
    variables: dict[str, str] = field(default_factory=dict)
    """The application's environment variables."""
    volumes: dict[str, Path] = field(default_factory=dict)
    """The local copy of each mounted ConfigMap, by its path in the container."""
    ignored: list[str] = field(default_factory=list)
    incomplete_variables: set[str] = field(default_factory=set)
    """The names of the variables in which a ``$(NAME)`` could not be expanded."""


def read_group(spec: Mapping[str, Any], config_maps: ConfigMaps, *, is_head: bool) -> NodeGroup:
    """Read a group as KubeRay does. Raises ValueError for an invalid amount."""
    pod = (spec.get("template") or {}).get("spec") or {}
    container, *sidecars = pod.get("containers") or [{}]
    group = NodeGroup(
        "head" if is_head else spec.get("groupName", "workers"),
        1 if is_head else _count_nodes(spec),
        container.get("image", ""),
    )
    group.ignored += [
        *list_other_keys(spec, {*_GROUP_KEYS, "template", "resources", "labels"}),
        *list_other_keys(pod, {"containers", "volumes"}),
        *list_other_keys(container, _CONTAINER_KEYS),
        *(f"container {sidecar.get('name', '')}" for sidecar in sidecars),
    ]
    resources = container.get("resources") or {}
    limits = {"cpu": (resources.get("requests") or {}).get("cpu"), **(resources.get("limits") or {})}
    _add_resources(group, limits, is_container=True)
    _add_start_parameters(group, spec.get("rayStartParams") or {})
    _add_resources(group, spec.get("resources") or {}, is_container=False)
    if labels := spec.get("labels"):
        group.settings["labels"] = {key: str(labels[key]) for key in labels}
    _add_variables(group, container, config_maps)
    group.ray_variables[NODE_GROUP_ENV_VAR] = HEAD_GROUP_NAME if is_head else str(group.name)
    volumes = {volume["name"]: volume for volume in pod.get("volumes") or ()}
    for entry in container.get("volumeMounts") or ():
        if directory := write_volume(volumes.get(entry["name"], {}), config_maps):
            group.volumes[entry["mountPath"]] = directory / check_relative_path(entry.get("subPath", ""))
        else:
            group.ignored.append(f"the volume at {entry['mountPath']}")
    return group


def list_other_keys(section: Mapping[str, Any], read_keys: Collection[str]) -> list[str]:
    """Return the keys of a section that are set, but not read."""
    return [key for key, value in section.items() if key not in read_keys and value not in (None, {}, [])]


def parse_quantity(quantity: object) -> int:
    """Convert a Kubernetes quantity such as ``500m`` or ``2Gi``, rounding up. Raises ValueError."""
    match = re.fullmatch(r"([\d.]+(?:[eE]\d+)?)([a-zA-Z]*)", str(quantity).strip())
    if not match or match[2] not in _QUANTITY_FACTORS:
        raise ValueError(f"'{quantity}' is not a quantity such as 2, 500m or 4Gi")
    return math.ceil(round(float(match[1]) * _QUANTITY_FACTORS[match[2]], 6))


def _count_nodes(spec: Mapping[str, Any]) -> int:
    replicas = max(int(spec.get("replicas") or 0), int(spec.get("minReplicas") or 0))
    replicas = min(replicas, int(spec.get("maxReplicas", replicas)))
    return 0 if spec.get("suspend") else replicas * int(spec.get("numOfHosts") or 1)


def _add_resources(group: NodeGroup, amounts: Mapping[str, Any], *, is_container: bool) -> None:
    for name, quantity in ((name, quantity) for name, quantity in amounts.items() if quantity is not None):
        if name.lower() in {"cpu", "memory"}:
            group.settings["memory" if name.lower() == "memory" else "num_cpus"] = parse_quantity(quantity)
        elif name.lower().endswith("gpu") or name.startswith("nvidia.com/mig-"):
            group.settings["num_gpus"] = parse_quantity(quantity)
        elif name in _RESOURCE_BY_ACCELERATOR or not is_container:
            custom_name = _RESOURCE_BY_ACCELERATOR.get(name, name)
            group.settings.setdefault("resources", {})[custom_name] = parse_quantity(quantity)
        else:
            group.ignored.append(f"the limit {name}")


def _add_start_parameters(group: NodeGroup, parameters: Mapping[str, Any]) -> None:
    for name, value in parameters.items():
        if name in _NUMERIC_START_PARAMETERS:
            group.settings[name.replace("-", "_")] = parse_quantity(value)
        elif name == "resources":
            group.settings["resources"] = group.settings.get("resources", {}) | _parse_mapping(name, value)
        elif name == "labels":
            group.settings["labels"] = _parse_mapping(name, value)
        elif name == "system-config":  # Ray reads each of its keys from a variable too
            group.ray_variables |= {
                f"RAY_{key}": item if isinstance(item, str) else json.dumps(item)
                for key, item in _parse_mapping(name, value).items()
            }
        else:
            group.ignored.append(f"rayStartParams.{name}")


def _parse_mapping(name: str, value: str) -> dict[str, Any]:
    """Parse JSON or ``a=b,c=d``. KubeRay passes the value through a shell, so it is usually quoted."""
    text = value if value.startswith("{") else " ".join(shlex.split(value))
    if text.startswith("{"):
        try:
            mapping = dict(json.loads(text))
        except RecursionError:
            raise ValueError(f"rayStartParams.{name} is nested too deeply") from None
        except ValueError as error:
            raise ValueError(f"rayStartParams.{name} is not JSON: {error}") from error
        if name != "system-config" and any(isinstance(item, dict | list) for item in mapping.values()):
            raise ValueError(f"rayStartParams.{name} is nested, but needs one plain value for each name")
        return mapping
    return dict(entry.strip().partition("=")[::2] for entry in text.split(",") if entry)


def _add_variables(group: NodeGroup, container: Mapping[str, Any], config_maps: ConfigMaps) -> None:
    variables = read_variables(container, config_maps)
    unknown_names = list(variables.unknown_names)
    for name, value in variables.values.items():
        if _CLUSTER_WIRING_PATTERN.fullmatch(name):
            unknown_names.append(name)
        else:
            (group.ray_variables if name.startswith("RAY_") else group.variables)[name] = value
    group.ignored += [f"variable {name}" for name in unknown_names]
    group.incomplete_variables = variables.incomplete_names - set(unknown_names)
