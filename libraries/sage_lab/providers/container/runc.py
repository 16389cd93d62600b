"""Builds the OCI specification of a node's container, and controls containers with runc."""

from __future__ import annotations

import json
import socket
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from sage_cli.waiting import Deadline
from sage_lab.errors import HostCommandError
from sage_lab.machine import cgroups, commands
from sage_lab.model import Completed, State
from sage_lab.providers.container import seccomp
from sage_lab.providers.namespaced import NODE_STATE_BY_CONTAINER_STATUS, NodeUser
from sage_lab.topology import Topology

PAUSE_TIMEOUT_SECONDS = 10.0
CONTAINER_INIT_SCRIPT = (
    "install -d -m 755 /run/sshd && install -d -m 1777 /run/lock && /usr/sbin/sshd && exec sleep infinity"
)

BIT_BY_GRANTED_CAPABILITY = {
    "CHOWN": 0, "DAC_OVERRIDE": 1, "FOWNER": 3, "FSETID": 4, "KILL": 5, "SETGID": 6, "SETUID": 7,
    "SETPCAP": 8, "NET_BIND_SERVICE": 10, "NET_ADMIN": 12, "NET_RAW": 13, "IPC_LOCK": 14, "SYS_CHROOT": 18,
    "SYS_PTRACE": 19, "SYS_NICE": 23, "SYS_RESOURCE": 24, "LEASE": 28, "AUDIT_WRITE": 29, "SETFCAP": 31,
}  # fmt: skip
"""The Linux capabilities that root has on a node.

Mounting, loading kernel modules and creating devices are not allowed. The values are bit positions in the kernel's
capability masks (linux/capability.h).
"""


def build_oci_spec(
    template: dict[str, Any],
    *,
    hostname: str,
    cgroup_name: str,
    netns_path: Path | None,
    topology: Topology,
    shared_directories: Sequence[Path],
    argv: Sequence[str] = (
        "/usr/bin/env",
        "--default-signal",
        "--",
        "/usr/bin/tini",
        "--",
        "/bin/sh",
        "-c",
        CONTAINER_INIT_SCRIPT,
    ),
    environment: Sequence[str] = (),
    mounts: Sequence[dict[str, Any]] = (),
) -> dict[str, Any]:
    """Build a node's OCI specification from the ``runc spec`` template.

    If ``netns_path`` is None, the node gets an empty network namespace. The container's memory limit is the node's
    memory plus its disk size, because the disk is stored in RAM (tmpfs).
    """
    capabilities = list_available_capabilities()
    namespaces = [{"type": kind} for kind in ("pid", "mount", "uts", "ipc")]
    if Path("/proc/self/ns/cgroup").exists():
        namespaces.append({"type": "cgroup"})
    namespaces.append({"type": "network", **({"path": str(netns_path)} if netns_path else {})})
    run_directory_mount = {"destination": "/run", "type": "tmpfs", "source": "tmpfs"}
    process_spec = {key: value for key, value in template["process"].items() if key != "rlimits"}
    return {
        **template,
        "process": {
            **process_spec,
            "terminal": False,
            "args": list(argv),
            "env": [f"PATH={commands.SYSTEM_PATH}", "LANG=C.UTF-8", "HOME=/root", *environment],
            "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), capabilities),
            "noNewPrivileges": False,
        },
        "root": {"path": "rootfs", "readonly": False},
        "hostname": hostname,
        "mounts": [
            *(_copy_mount_with_shm_size(mount, topology) for mount in template["mounts"]),
            {**run_directory_mount, "options": ["nosuid", "nodev", "mode=755", f"size={topology.shared_memory}"]},
            *(make_read_only_mount_spec(path, path) for path in shared_directories),
            *mounts,
        ],
        "linux": {
            **template["linux"],
            "namespaces": namespaces,
            "cgroupsPath": f"/{cgroup_name}",
            **({"seccomp": seccomp_profile} if (seccomp_profile := seccomp.build_profile()) else {}),
            "resources": {
                "devices": template["linux"]["resources"]["devices"],
                "memory": {"limit": topology.memory + topology.disk},
                "pids": {"limit": topology.processes},
            },
        },
    }


def list_available_capabilities() -> list[str]:
    """Return the Linux capabilities to grant to a node, limited to those in this process's bounding set."""
    status_lines = Path("/proc/self/status").read_text(encoding="utf-8").splitlines()
    bounding_set = int(next(line.split()[1] for line in status_lines if line.startswith("CapBnd:")), 16)
    return [f"CAP_{name}" for name, bit in BIT_BY_GRANTED_CAPABILITY.items() if bounding_set >> bit & 1]


class RuncRuntime:
    """A container runtime that controls a lab's containers with runc."""

    def __init__(self, lab: str, directory: Path) -> None:
        self._lab_name = lab
        self._state_directory = directory / "runc"

    def get_cgroup_name(self, node: str) -> str:
        return f"{cgroups.PARENT_CGROUP}/{self._lab_name}/{node}"

    def get_spec_template(self, directory: Path) -> dict[str, Any]:
        """Return the default OCI specification from ``runc spec``. ``directory`` is used for a temporary file."""
        directory.mkdir(parents=True, exist_ok=True)
        spec_file = directory / "config.json"
        spec_file.unlink(missing_ok=True)
        commands.run(["runc", "spec", "--bundle", str(directory)])
        spec: dict[str, Any] = json.loads(spec_file.read_text(encoding="utf-8"))
        spec_file.unlink()
        return spec

    def start(self, node: str, bundle: Path) -> None:
        """Start a container from an OCI bundle, with swap disabled. Raises HostCommandError if runc fails."""
        commands.run(
            [*self._runc_command, "run", "--detach", "--bundle", str(bundle), self._get_container_id(node)],
            output_path=bundle / "console.log",
        )
        # The specification has no swap limit, because runc can reject one if the kernel lacks swap accounting.
        cgroups.disable_swap(self.get_cgroup_name(node))

    def run_to_completion(self, node: str, bundle: Path, *, timeout: float) -> Completed:
        """Run a container from an OCI bundle, and wait up to ``timeout`` seconds for it to exit."""
        return commands.run_unchecked(
            [*self._runc_command, "run", "--bundle", str(bundle), self._get_container_id(node)], timeout=timeout
        )

    def execute(
        self, node: str, user: NodeUser, argv: Sequence[str], *, timeout: float, stdin: str | None
    ) -> Completed:
        """Run a command in a node's container. On timeout, kills the command and raises CommandTimeoutError."""
        with tempfile.TemporaryDirectory(prefix="sage-lab-") as directory:
            pid_file = Path(directory) / "pid"
            command = [*self._runc_command, "exec", "--pid-file", str(pid_file), "--cwd", user.home, *user.exec_options]

            def kill_running_command() -> None:
                if pid_file.exists() and (pid_text := pid_file.read_text(encoding="utf-8")):
                    cgroups.kill_process_group(int(pid_text), self.get_cgroup_name(node))

            return commands.run_unchecked(
                [*command, self._get_container_id(node), *argv],
                stdin=stdin,
                timeout=timeout,
                on_timeout=kill_running_command,
                inherit_locks=False,
            )

    def start_connected(self, node: str, user: NodeUser, argv: Sequence[str]) -> socket.socket:
        options = ["--cwd", user.home, *user.exec_options]
        return commands.start_connected([*self._runc_command, "exec", *options, self._get_container_id(node), *argv])

    def get_state_and_pid(self, node: str) -> tuple[State, int]:
        """Return the state of a node's container and the host PID of its init process. The PID is 0 if stopped."""
        if not self._state_directory.is_dir():
            return "stopped", 0
        containers = json.loads(commands.run([*self._runc_command, "list", "--format", "json"]).stdout) or []
        state_and_pid_by_id = {
            container["id"]: (NODE_STATE_BY_CONTAINER_STATUS.get(container["status"], "stopped"), container["pid"])
            for container in containers
        }
        return state_and_pid_by_id.get(self._get_container_id(node), ("stopped", 0))

    def delete(self, node: str) -> None:
        """Kill and delete a node's container. Its OCI bundle directory is kept."""
        commands.run([*self._runc_command, "delete", "--force", self._get_container_id(node)])

    def pause(self, node: str) -> None:
        """Suspend every process of the container.

        ``runc pause`` is retried, because on a busy host it can time out before all processes are frozen.
        """
        deadline = Deadline(PAUSE_TIMEOUT_SECONDS)
        while True:
            try:
                commands.run([*self._runc_command, "pause", self._get_container_id(node)])
            except HostCommandError as error:
                if "unable to freeze" not in str(error) or not deadline.remaining_seconds():
                    raise
            else:
                return

    def resume(self, node: str) -> None:
        commands.run([*self._runc_command, "resume", self._get_container_id(node)])

    def read_memory_usage_and_limit(self, node: str, pid: int) -> tuple[int, int]:  # noqa: ARG002 - see Runtime
        return cgroups.read_memory_usage_and_limit(self.get_cgroup_name(node))

    def limit_processes(self, node: str, limit: int) -> None:
        cgroups.limit_processes(self.get_cgroup_name(node), limit)

    def _get_container_id(self, node: str) -> str:
        return f"{self._lab_name}.{node}"

    @property
    def _runc_command(self) -> list[str]:
        return ["runc", "--root", str(self._state_directory)]


def _copy_mount_with_shm_size(mount: dict[str, Any], topology: Topology) -> dict[str, Any]:
    if mount["destination"] != "/dev/shm":  # noqa: S108 - a path on the node
        return mount
    options = [option for option in mount["options"] if not option.startswith("size=")]
    return {**mount, "options": [*options, f"size={topology.shared_memory}"]}


def make_read_only_mount_spec(source: Path, target: Path) -> dict[str, Any]:
    """Return the OCI mount entry for a read-only bind mount of a host path."""
    return make_bind_mount_spec(source, target, "ro")


def make_bind_mount_spec(source: Path, target: Path, access_mode: str = "rw") -> dict[str, Any]:
    """Return the OCI mount entry for a bind mount of a host path."""
    return {
        "destination": str(target),
        "type": "bind",
        "source": str(source),
        "options": ["bind", access_mode, "nosuid", "nodev"],
    }
