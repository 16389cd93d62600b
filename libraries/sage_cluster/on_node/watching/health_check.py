"""Runs this node's health check, which verifies the number of GPUs and then runs the user's command."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.environ import build_release_environ
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.starting.ray_arguments import get_resource_amount
from sage_cluster.on_node.system.environment import RayEnvironment, environment_of
from sage_cluster.on_node.system.file_tail import read_tail
from sage_cluster.on_node.system.login_shell import EnvironmentNotFoundError, open_scratch_file
from sage_cluster.on_node.system.private_shell import COMMAND_VARIABLE, RUN_COMMAND_SCRIPT

if TYPE_CHECKING:
    from collections.abc import Mapping

    from sage_cluster.on_node.protocol import HealthCheckResult, NodeSpec

DRIVER_TIMEOUT_SECONDS = 10.0
OUTPUT_TAIL_BYTES = 65536
MAX_REPORTED_OUTPUT_CHARS = 1000


@runs_in("image")
def check_health(spec: NodeSpec) -> HealthCheckResult:
    try:
        failure = run_health_check(spec, environment_of(spec))
    except EnvironmentNotFoundError as error:
        failure = f"the health check cannot run: {error}"
    return {
        "failure": failure,
        "has_raylet": any(process.role == "raylet" for process in find_session_processes(spec["temp_dir"])),
    }


def run_health_check(spec: NodeSpec, environment: RayEnvironment) -> str:
    """Run this node's health check. If it fails, return the reason followed by the check's output.

    Returns "" if the check passes or if no check is configured.
    """
    if not (health_check_settings := spec.get("health_check")):
        return ""
    deadline, environ = time.monotonic() + health_check_settings["timeout"], {**os.environ, **environment.environ}
    # If nvidia-smi is missing, the GPUs are from another vendor or are only logical resources.
    if health_check_settings["gpus"] and shutil.which("nvidia-smi", path=environ.get("PATH")):
        problem, output = _run_command(["nvidia-smi", "-L"], environ, deadline)
        if (gpu_count := _count_gpus(output)) < health_check_settings["gpus"]:
            nvidia_smi_problem = problem or f"lists {gpu_count} GPUs"
            return _format_failure(
                f"num_gpus is {health_check_settings['gpus']}, but nvidia-smi {nvidia_smi_problem}", output
            )
        for device in _list_assigned_devices(health_check_settings["gpus"], environ):
            if _is_device_lost(device, output, has_failed=bool(problem)):
                return _format_failure(f"Ray gives tasks the GPU {device}, but nvidia-smi does not list it", output)
    if not health_check_settings["command"]:
        return ""
    argv = [
        *environment.shell_state,
        *environment.activate,
        shutil.which("bash") or "sh",
        "-c",
        RUN_COMMAND_SCRIPT,
    ]
    release_environ = build_release_environ(spec["sage_home"], environ, spec.get("release"))
    environ |= {**release_environ, COMMAND_VARIABLE: health_check_settings["command"]}
    problem, output = _run_command(argv, environ, deadline)
    return problem and _format_failure(f"the health check {problem}", output)


def get_gpu_driver_warnings(spec: NodeSpec, environment: RayEnvironment) -> list[str]:
    """Return a warning if Ray is left to detect the GPUs, and nvidia-smi is installed but fails."""
    environ = {**os.environ, **environment.environ}
    is_count_configured = get_resource_amount(spec["num_gpus"], spec["ray_args"], "--num-gpus") is not None
    if is_count_configured or not shutil.which("nvidia-smi", path=environ.get("PATH")):
        return []
    problem, output = _run_command(["nvidia-smi", "-L"], environ, time.monotonic() + DRIVER_TIMEOUT_SECONDS)
    if not problem:
        return []
    reason = _format_failure("nvidia-smi fails", output or "no output")
    return [f"{reason}; Ray may start without this node's GPUs: check the driver, and set num_gpus (0 if it has none)"]


def _list_assigned_devices(gpu_count: int, environ: Mapping[str, str]) -> list[str]:
    """Return the indexes or UUIDs of the devices that Ray gives to tasks: the first ones that are visible."""
    if visible_devices := environ.get("CUDA_VISIBLE_DEVICES"):
        return [device.strip() for device in visible_devices.split(",")][:gpu_count]
    return [str(index) for index in range(gpu_count)]


def _is_device_lost(device: str, nvidia_smi_output: str, *, has_failed: bool) -> bool:
    if not device.isdecimal():  # Older drivers name a MIG instance MIG-GPU-<UUID of its GPU>/1/0.
        uuid = re.search(r"(?:GPU|MIG)-[0-9a-f][0-9a-f-]*", device)
        return uuid is not None and uuid[0] not in nvidia_smi_output
    if has_failed and not re.search(r"(?m)^\s+MIG ", nvidia_smi_output):  # the other GPUs keep their indexes
        return not re.search(rf"(?m)^GPU {int(device)}:", nvidia_smi_output)
    return int(device) >= _count_gpus(nvidia_smi_output)


def _count_gpus(nvidia_smi_output: str) -> int:
    """Count the GPUs in the output of `nvidia-smi -L`. A partitioned GPU counts once per MIG instance."""
    gpu_sections = re.split(r"(?m)^GPU \d+:", nvidia_smi_output)[1:]
    return sum(max(1, len(re.findall(r"(?m)^\s+MIG ", gpu_section))) for gpu_section in gpu_sections)


def _format_failure(reason: str, output: str) -> str:
    return f"{reason}: {output[-MAX_REPORTED_OUTPUT_CHARS:]}" if output else reason


def _run_command(argv: list[str], environ: Mapping[str, str], deadline: float) -> tuple[str, str]:
    """Run a command. Returns the reason for its failure (empty on success) and the end of its output."""
    with open_scratch_file() as output:
        try:
            process = subprocess.Popen(
                argv, env=environ, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            )
        except OSError as error:
            return f"cannot run ({error.strerror})", ""
        try:
            exit_status = process.wait(deadline - time.monotonic())
            problem = f"exited with status {exit_status}" if exit_status else ""
        except subprocess.TimeoutExpired:
            problem = "timed out (health_check.timeout)"
        # A process that hangs in a driver or a network mount outlives SIGKILL.
        with suppress(OSError, subprocess.TimeoutExpired):
            os.killpg(process.pid, signal.SIGKILL)
            process.wait(1)
        return problem, read_tail(output, OUTPUT_TAIL_BYTES).strip()
