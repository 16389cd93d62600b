"""Compares the CPUs, GPUs and memory that are configured for Ray with those that this node really has."""

from __future__ import annotations

import os
import re
import resource
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.starting.ray_arguments import (
    get_gpu_count_error,
    get_resource_amount,
    get_worker_port_warning,
)
from sage_cluster.on_node.system import cgroups

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import StartSpec
    from sage_cluster.on_node.system.environment import RayEnvironment

MIN_OBJECT_STORE_BYTES = 75 * 1024 * 1024
DESIRED_OPEN_FILE_LIMIT = 65536
DEVICE_DIR = "/dev"
MIN_USABLE_MEMORY_FRACTION = 0.9
"""The fraction of Ray's advertised memory that must be usable. Anything less causes a warning."""


def increase_open_file_limit() -> None:
    """Raise the soft limit on open files, which child processes inherit.

    A raylet aborts if it runs out of file descriptors.
    """
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        resource.setrlimit(
            resource.RLIMIT_NOFILE, (max(soft_limit, min(hard_limit, DESIRED_OPEN_FILE_LIMIT)), hard_limit)
        )


def check_resources(spec: StartSpec, environment: RayEnvironment) -> None:
    """Raise StartError if `ray start` would reject the configured object store size or number of GPUs."""
    if (object_store_bytes := spec["object_store_memory"]) and object_store_bytes < MIN_OBJECT_STORE_BYTES:
        raise StartError(
            f"object_store_memory is {object_store_bytes} bytes, and Ray needs {MIN_OBJECT_STORE_BYTES}; "
            "set 75 MiB or more"
        )
    problem = get_gpu_count_error(spec["num_gpus"], spec["ray_args"], {**os.environ, **environment.environ})
    # Conda's activation may change CUDA_VISIBLE_DEVICES, and AMD GPUs use another variable. Leave those cases to Ray.
    if problem and not environment.activate and not os.path.exists(f"{DEVICE_DIR}/kfd"):
        raise StartError(problem)


def get_resource_warnings(spec: StartSpec) -> list[str]:
    """Return warnings if Ray would advertise more CPUs, GPUs or memory than its tasks can use on this node."""
    usable_cpus, detected_cpus = cgroups.get_usable_and_detected_cpus()
    configured_cpus = get_resource_amount(spec["num_cpus"], spec["ray_args"], "--num-cpus")
    advertised_cpus = detected_cpus if configured_cpus is None else configured_cpus
    warnings = [
        get_worker_port_warning(advertised_cpus, spec["ray_args"]),
        _get_memory_warning(spec),
        _get_gpu_warning(spec),
    ]
    if configured_cpus is None and not detected_cpus:
        warnings.append(
            f"a cgroup limits this node to {usable_cpus:g} CPUs, which Ray rounds down to 0, so no task runs here; "
            "set num_cpus to 1, or raise the limit"
        )
    elif usable_cpus < (os.cpu_count() or 1) and advertised_cpus >= usable_cpus + 1:
        warnings.append(
            f"Ray offers {advertised_cpus} CPUs, but a cgroup or CPU affinity limits it to {usable_cpus:g}, so "
            f"tasks are throttled; set num_cpus to {max(1, int(usable_cpus))}, or raise the limit"
        )
    return list(filter(None, warnings))


def _get_memory_warning(spec: StartSpec) -> str:
    usable_bytes, detected_bytes = cgroups.get_usable_and_detected_memory()
    task_memory_bytes = get_resource_amount(spec["memory"], spec["ray_args"], "--memory")
    object_store_bytes = get_resource_amount(spec["object_store_memory"], spec["ray_args"], "--object-store-memory")
    advertised_bytes = detected_bytes if task_memory_bytes is None else task_memory_bytes + (object_store_bytes or 0)
    if usable_bytes >= MIN_USABLE_MEMORY_FRACTION * advertised_bytes:
        return ""
    return (
        f"Ray counts on {advertised_bytes / 1e6:.0f} MB of memory, but this node or its cgroup allows "
        f"{usable_bytes / 1e6:.0f} MB, "
        "so the OOM killer may end its processes; set memory and object_store_memory to fit, or raise the limit"
    )


def _get_gpu_warning(spec: StartSpec) -> str:
    if not (num_gpus := get_resource_amount(spec["num_gpus"], spec["ray_args"], "--num-gpus")):
        return ""
    devices = os.listdir(DEVICE_DIR)
    nvidia_device_count = sum(bool(re.fullmatch(r"nvidia\d+", name)) for name in devices)
    is_gpu_count_reliable = nvidia_device_count or not any(
        os.path.exists(f"{DEVICE_DIR}/{name}") for name in ("kfd", "dxg", "dri/renderD128")
    )
    has_mig = "MIG-" in {**os.environ, **spec.get("env", {})}.get("CUDA_VISIBLE_DEVICES", "")
    if num_gpus <= nvidia_device_count or not is_gpu_count_reliable or (has_mig and nvidia_device_count):
        return ""
    return (
        f"num_gpus is {num_gpus}, but this node has {nvidia_device_count} GPU devices, "
        "so tasks may get GPUs that do not exist; "
        "check the driver (nvidia-smi), or lower num_gpus"
    )
