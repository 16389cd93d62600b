"""A container runtime for rootless labs that uses standard tools instead of runc."""

from __future__ import annotations

import contextlib
import json
import shlex
import signal
from pathlib import Path
from typing import Any

import psutil

from sage_cli.waiting import Deadline, wait_while
from sage_lab.ledger import Ledger
from sage_lab.machine import detached
from sage_lab.model import State
from sage_lab.providers.container import runc

_REQUIRED_DEVICE_FILES = ("/dev/null", "/dev/random")
"""The device files that User Mode Linux needs and that runc would provide by default."""
_PAUSE_TIMEOUT_SECONDS = 10.0
_KERNEL_PROCESS_POSITION = 3
"""The 1-based position of the kernel in a container's process list.

The kernel comes after ``unshare`` and ``tini``, and before the guest's processes.
"""


class RootlessRuntime(runc.RuncRuntime):
    """A replacement for runc that needs neither root nor cgroups, and reads the same OCI specification.

    To stop a container, this runtime kills the container's top-level process. To pause a container, it sends SIGSTOP to
    all of the container's processes.
    """

    def __init__(self, lab: str, directory: Path, ledger: Ledger) -> None:
        super().__init__(lab, directory)
        self._bundles_directory = directory / "bundles"
        self._ledger = ledger

    def get_spec_template(self, directory: Path) -> dict[str, Any]:  # noqa: ARG002 - see runc.Runtime
        return {}

    def start(self, node: str, bundle: Path) -> None:
        """Start a container from an OCI bundle. Raises OSError on failure."""
        self._ledger.record("process", self._get_pid_file(node))
        detached.start(build_container_command(self._read_spec(node)), self._get_pid_file(node), bundle / "console.log")

    def get_state_and_pid(self, node: str) -> tuple[State, int]:
        """Return the state of a node's container and the PID of its first process. The PID is 0 if stopped."""
        if pid := detached.read_pid_if_running(self._get_pid_file(node)):
            with contextlib.suppress(psutil.NoSuchProcess):
                is_frozen = psutil.Process(pid).status() == psutil.STATUS_STOPPED
                return "paused" if is_frozen else "running", pid
        return "stopped", 0

    def delete(self, node: str) -> None:
        detached.kill_process(str(self._get_pid_file(node)))

    def pause(self, node: str) -> None:
        self._send_signal(node, signal.SIGSTOP)
        # A process stops only when it is scheduled next.
        wait_while(lambda: self.get_state_and_pid(node)[0] == "running", Deadline(_PAUSE_TIMEOUT_SECONDS))

    def resume(self, node: str) -> None:
        self._send_signal(node, signal.SIGCONT)

    def read_memory_usage_and_limit(self, node: str, pid: int) -> tuple[int, int]:
        """Return a node's memory usage and limit in bytes.

        The usage is the resident size of the kernel process, which includes the guest's memory.
        """
        limit_bytes: int = self._read_spec(node)["linux"]["resources"]["memory"]["limit"]
        with contextlib.suppress(psutil.NoSuchProcess):
            return max(
                process.memory_info().rss for process in _list_process_tree(pid)[:_KERNEL_PROCESS_POSITION]
            ), limit_bytes
        return 0, limit_bytes

    def _send_signal(self, node: str, signal_number: signal.Signals) -> None:
        for process in _list_process_tree(self.get_state_and_pid(node)[1]):
            with contextlib.suppress(psutil.NoSuchProcess):  # guest processes come and go
                process.send_signal(signal_number)

    def _get_pid_file(self, node: str) -> Path:
        return self._bundles_directory / node / "process"

    def _read_spec(self, node: str) -> dict[str, Any]:
        spec: dict[str, Any] = json.loads((self._bundles_directory / node / "config.json").read_text(encoding="utf-8"))
        return spec


def build_container_command(spec: dict[str, Any]) -> list[str]:
    """Translate an OCI specification into a command that starts the container.

    Only the OCI features that `UmlProvider.build_oci_spec` uses are supported. The container's program runs in its own
    user namespace, where it is not root and cannot mount file systems.
    """
    rootfs_path, process_spec = spec["root"]["path"], spec["process"]
    setup_commands = [["mount", "-o", "bind,ro,nosuid,nodev", rootfs_path, rootfs_path]]
    for mount in spec["mounts"]:
        type_options = [] if mount["type"] == "bind" else ["-t", mount["type"]]
        options = ",".join(mount.get("options", ["nosuid"]))
        setup_commands.append(
            ["mount", *type_options, "-o", options, mount["source"], f"{rootfs_path}{mount['destination']}"]
        )
    for device in (*_REQUIRED_DEVICE_FILES, *(device["path"] for device in spec["linux"]["devices"])):
        setup_commands += [
            ["install", "-D", "/dev/null", f"{rootfs_path}{device}"],
            ["mount", "-o", "bind", device, f"{rootfs_path}{device}"],
        ]
    user_options = [f"--map-user={process_spec['user']['uid']}", f"--map-group={process_spec['user']['gid']}"]
    program_argv = [
        "env",
        "-i",
        *process_spec["env"],
        "unshare",
        "--user",
        *user_options,
        f"--root={rootfs_path}",
        "--",
        *process_spec["args"],
    ]
    netns_path = next(namespace["path"] for namespace in spec["linux"]["namespaces"] if namespace["type"] == "network")
    unshare_command = ["unshare", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child"]
    script = " && ".join([*map(shlex.join, setup_commands), f"exec {shlex.join(program_argv)}"])
    return ["nsenter", f"--net={netns_path}", *unshare_command, "sh", "-c", script]


def _list_process_tree(pid: int) -> list[psutil.Process]:
    """Return a process and its descendants, parents first. Raises NoSuchProcess if the process has exited."""
    parent = psutil.Process(pid)
    return [parent, *parent.children(recursive=True)]
