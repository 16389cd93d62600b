"""Plan the cluster of `sage-test try` from the options and the application's manifest."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import cycle, islice
from typing import Any

from sage_apps.observers.advice import KEEPALIVE_ENV_VAR, RAY_DEFAULT_KEEPALIVE_MS
from sage_apps.spec.kuberay.groups import NodeGroup
from sage_apps.spec.kuberay.manifest import Manifest
from sage_apps.spec.kuberay.variables import RAY_SERVICE_TIMEOUTS
from sage_cli.sizes import parse_size
from sage_cluster.config import schema
from sage_harness.vocabulary.cell import escape_robot_cell

TRIAL_OBJECT_STORE_BYTES = 400_000_000
"""The object store size in bytes. The lab's default is only large enough for the built-in workloads."""
MAX_WORKERS, MAX_WORKERS_OF_OTHER_LABS = 4, 2
MAX_CPUS = 8
"""The most CPUs that a manifest gives a node, because Ray starts a process for each."""


@dataclass(frozen=True)
class ClusterOptions:
    """The options that size the cluster. ``is_default_lab`` is true if the run builds a default container lab."""

    is_default_lab: bool
    workers: int | None = None
    cpus: int | None = None
    gpus: int | None = None
    memory: str | None = None
    head_cpus: int | None = None
    has_gcs_fault_tolerance: bool | None = None

    @property
    def worker_settings(self) -> dict[str, int]:
        """The given options, as keys of a worker's configuration. Raises ValueError for an invalid size."""
        settings = {
            "num_cpus": self.cpus,
            "num_gpus": self.gpus,
            "memory": parse_size(self.memory) if self.memory else None,
        }
        return {key: value for key, value in settings.items() if value is not None}


@dataclass
class TrialCluster:
    """The cluster to test on. ``settings`` maps configuration keys to Robot cells."""

    workers: int
    settings: dict[str, str] = field(default_factory=dict)
    description: str = ""
    differences: list[str] = field(default_factory=list)
    """The differences from the manifest's cluster."""


def plan_cluster(
    options: ClusterOptions,
    variables: Mapping[str, str],
    manifest: Manifest | None,
    *,
    is_service: bool,
    has_time_limit: bool = False,
) -> TrialCluster:
    """Return the cluster for an application whose ``--env`` has these variables. Raises ValueError.

    A verdict about times, as every service's is, needs the keepalive that users' clusters have. A job without a time
    limit gets a short one, which only saves it from waiting for each lost node.
    """
    described_groups = manifest.groups if manifest else ()
    head, *groups = described_groups or [NodeGroup("head", 1, settings={"num_cpus": 0})]
    cluster = TrialCluster(0, {"recovery.enabled": "${SUPERVISED}", "recovery.stable_after": "2"})
    if manifest and described_groups and not groups and not options.workers:
        raise ValueError(
            f"{manifest.path} has no worker group, so no fault could hit a worker; add some with --workers"
        )
    if groups:
        workers = _choose_workers(groups, options, cluster.differences)
    else:
        default_group = NodeGroup("workers", 0, settings={"num_cpus": 2} if is_service else {})
        if described_groups and is_service:
            default_group.ray_variables |= RAY_SERVICE_TIMEOUTS
        workers = [default_group] * (options.workers or (3 if options.is_default_lab and not is_service else 2))
    cluster.workers = len(workers)
    # Ray's nodes must agree on the keepalive.
    keepalives = [
        one.get(KEEPALIVE_ENV_VAR) for one in (variables, *(group.ray_variables for group in (head, *groups)))
    ]
    own_seconds = schema.DEFAULT_KEEPALIVE_SECONDS if is_service or has_time_limit else schema.FAST_KEEPALIVE_SECONDS
    own_ms = str(1000 * own_seconds)
    keepalive_ms = next(filter(None, keepalives), RAY_DEFAULT_KEEPALIVE_MS if described_groups else own_ms)
    if keepalive_ms == own_ms and not described_groups:
        cluster.settings["cluster.keepalive"] = str(own_seconds)
    elif not keepalives[0]:  # the manifest decides, and our default would override its groups' variables
        cluster.settings["cluster.keepalive"] = str(schema.RAY_KEEPALIVE_SECONDS)
    else:
        cluster.settings |= {
            f"{role}.env.{KEEPALIVE_ENV_VAR}": escape_robot_cell(keepalive_ms) for role in ("head", "worker")
        }
    if options.is_default_lab:
        cluster.settings |= {
            f"{role}.object_store_memory": str(TRIAL_OBJECT_STORE_BYTES) for role in ("head", "worker")
        }
    head_options = {} if options.head_cpus is None else {"num_cpus": options.head_cpus}
    head_settings = _configure(cluster, "head", head, head_options, variables)
    is_uniform, sizes = all(group is workers[0] for group in workers), Counter[str]()
    for index, group in enumerate(workers):
        section = "worker" if is_uniform else f"ssh.workers.{index}"
        settings = _configure(cluster, section, group, options.worker_settings, variables)
        sizes[_describe_size({"num_cpus": 1 if options.is_default_lab else None, **settings})] += 1
    parts = [f"{count} worker{'s' * (count > 1)}{size}" for size, count in sizes.items()]
    parts += [f"a head{_describe_size(head_settings)}"] * bool(described_groups)
    cluster.description = ", ".join([*parts, f"{KEEPALIVE_ENV_VAR}={keepalive_ms}"])
    scaling = dict.fromkeys(cluster.differences if described_groups else ())
    cluster.differences = (
        [*scaling, *_list_variable_differences(manifest, variables), *_list_general_differences(manifest)]
        if manifest
        else []
    )
    return cluster


def _choose_workers(groups: Sequence[NodeGroup], options: ClusterOptions, differences: list[str]) -> list[NodeGroup]:
    """Return the group of each worker. Groups take turns, so that a smaller lab still has every kind of node."""
    limit = MAX_WORKERS if options.is_default_lab else MAX_WORKERS_OF_OTHER_LABS
    # A lab has no autoscaler, which would start the first node of an empty group.
    workers = [
        group for turn in range(max(limit, options.workers or 0)) for group in groups if turn < max(group.count, 1)
    ]
    workers = list(islice(cycle(workers), options.workers or min(len(workers), limit)))
    for group in groups:
        if (count := sum(worker is group for worker in workers)) != group.count:
            differences.append(f"the group {group.name} has {count} workers instead of {group.count}")
    return workers


def _configure(
    cluster: TrialCluster, section: str, group: NodeGroup, overrides: Mapping[str, int], variables: Mapping[str, str]
) -> dict[str, Any]:
    """Add a node's settings to the cluster, and return them."""
    settings = dict(group.settings)
    for key, limit in (("num_cpus", MAX_CPUS), ("object_store_memory", TRIAL_OBJECT_STORE_BYTES)):
        if key in settings:
            settings[key] = min(settings[key], limit)
    settings |= overrides
    cluster.differences += [
        f"{key} of {group.name} is {settings[key]} instead of {value}"
        for key, value in group.settings.items()
        if settings[key] != value
    ]
    environment = {f"env.{name}": variables.get(name, value) for name, value in group.ray_variables.items()}
    for key, value in (settings | environment).items():
        cluster.settings[f"{section}.{key}"] = escape_robot_cell(json.dumps(value, ensure_ascii=False))
    return settings


def _describe_size(settings: Mapping[str, Any]) -> str:
    amounts = {
        "CPU": settings.get("num_cpus"),
        "GPU": settings.get("num_gpus") or None,
        **settings.get("resources", {}),
    }
    text = " and ".join(f"{amount} {name}" for name, amount in amounts.items() if amount is not None)
    return text and f" of {text}"


def _list_variable_differences(manifest: Manifest, given_variables: Mapping[str, str]) -> list[str]:
    """Name the variables that a process may see otherwise than in its pod. Values may be secret, and are left out."""
    overridden = {*given_variables, *(manifest.config.get("env_vars") or ())}
    origins = {name: group for group in manifest.groups for name in group.variables if name not in overridden}
    driver_variables = manifest.driver_variables
    names_by_effect: dict[str, list[str]] = {}
    for name, origin in origins.items():
        if any(group.variables.get(name) != origin.variables[name] for group in manifest.groups):
            receivers = "tasks and actors on all nodes" if name in driver_variables else "all nodes"
            names_by_effect.setdefault(f"{receivers} get these variables of the group {origin.name}", []).append(name)
    incomplete = sorted({name for group in manifest.groups for name in group.incomplete_variables} - overridden)
    return [
        *(f"{effect}: {', '.join(names)}" for effect, names in names_by_effect.items()),
        *(f"{name} refers to a variable without a known value; set {name} with --env" for name in incomplete),
    ]


def _list_general_differences(manifest: Manifest) -> list[str]:
    images = ", ".join(dict.fromkeys(group.image for group in manifest.groups if group.image))
    has_hardware = any({"memory", "num_gpus", "resources"} & group.settings.keys() for group in manifest.groups)
    no_cluster = (
        f"its RayCluster {manifest.selected_cluster} is not in this file, so the default cluster is used; add it"
        if manifest.selected_cluster
        else "it describes no cluster, so the default one is used"
    )
    return [
        *[no_cluster] * (not manifest.groups),
        *["the image's Ray release is unknown; name it in rayVersion"] * bool(images and not manifest.ray_version),
        *[f"the image {images} is not used; name its packages with -r"] * bool(images),
        *(f"local files replace {url}" for url in manifest.remote_working_directories),
        *["memory and accelerators are only logical resources"] * has_hardware,
        *[f"ignored: {', '.join(manifest.ignored)}"] * bool(manifest.ignored),
    ]
