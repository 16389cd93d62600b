"""Manage the cgroups of a lab. Both cgroup v1 and v2 are supported."""

from __future__ import annotations

import contextlib
import errno
import os
import signal
from pathlib import Path

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import LabNameError, SweepError
from sage_lab.ledger import Ledger, register_undo_handler
from sage_lab.machine import lock, user_namespace
from sage_lab.waiting import retry_while_busy

PARENT_CGROUP = "sage-lab"
CPU_SHARES_PER_PROCESS = 1024
"""The number of CPU shares that the kernel gives to a process of normal priority."""
DEFAULT_CPU_WEIGHT_BY_FILE = {"cpu.shares": CPU_SHARES_PER_PROCESS, "cpu.weight": 100}
"""Maps the name of the CPU weight file in cgroup v1 and v2 to the value that equals one normal process."""
MAX_CPU_SHARES = 100 * CPU_SHARES_PER_PROCESS
_REMOVAL_TIMEOUT_SECONDS = 10.0


def list_hierarchies(mountinfo_path: Path = Path("/proc/thread-self/mountinfo")) -> list[Path]:
    """Return the mount point of each cgroup hierarchy, as listed in proc_pid_mountinfo(5).

    In a chroot or container, a hierarchy may be mounted several times, and a mount may expose only a subtree. The mount
    whose root is closest to the root of the hierarchy is returned.

    Returns an empty list if the lab runs without root, because only root may change the hierarchies.
    """
    if user_namespace.NAMESPACE_HOLDER_PID_SYMLINK.is_symlink():
        return []
    best_mount_by_device: dict[str, tuple[str, Path]] = {}
    for line in mountinfo_path.read_text(encoding="utf-8", errors="surrogateescape").splitlines():
        mount_fields, _, filesystem_fields = line.partition(" - ")
        _, _, device, mount_root, mount_point, *_ = mount_fields.split()
        if filesystem_fields.split()[0] in {"cgroup", "cgroup2"} and len(mount_root) < len(
            best_mount_by_device.get(device, (f"{mount_root}/", None))[0]
        ):
            best_mount_by_device[device] = mount_root, Path(mount_point)
    return [mount_point for _, mount_point in best_mount_by_device.values()]


def create_lab_cgroup(name: str, ledger: Ledger) -> None:
    """Create a lab's cgroup in every hierarchy, and record it in the ledger for cleanup.

    The container runtime later sets limits on the child cgroups. Raises LabNameError, without recording anything, if
    another lab already has a cgroup of this name.
    """
    with lock.hold_host_lock():
        if any((hierarchy / name).exists() for hierarchy in list_hierarchies()):
            raise LabNameError(
                "another lab has this name, with its state in another directory",
                where=f"control group {name}",
                fix="choose another --name, or use the SAGE_LAB_HOME of that lab",
            )
        ledger.record("cgroup", name)
        for hierarchy in list_hierarchies():
            (hierarchy / name).mkdir(parents=True)


@register_undo_handler("cgroup", is_owned_by_lab=lambda lab, target: target == f"{PARENT_CGROUP}/{lab.name}")
def remove(name: str) -> bool:
    """Kill all processes in a cgroup, including frozen ones, and remove the cgroup once they have exited.

    Returns whether the cgroup existed. Raises SweepError with the PIDs of any processes that do not exit in time.
    """
    cgroup_paths = [hierarchy / name for hierarchy in list_hierarchies() if (hierarchy / name).is_dir()]
    deadline = Deadline(_REMOVAL_TIMEOUT_SECONDS)

    def kill_remaining_processes() -> set[int]:
        remaining_pids = _list_pids(cgroup_paths)
        for pid in remaining_pids:
            _kill_if_in_cgroup(pid, name)
        if remaining_pids:
            _thaw_cgroups(cgroup_paths)
        return remaining_pids

    if remaining_pids := wait_while(kill_remaining_processes, deadline):
        raise SweepError(f"processes {sorted(remaining_pids)} do not end", where=name, fix="see their state in ps")
    for path in _walk_cgroups(cgroup_paths):
        with contextlib.suppress(FileNotFoundError):
            retry_while_busy(path.rmdir, deadline)  # briefly busy after its last process exits
    with lock.hold_host_lock():
        _remove_parent_cgroup_if_empty()
        _update_parent_cpu_shares()
    return bool(cgroup_paths)


def kill_process_group(pid: int, cgroup_name: str) -> None:
    """Kill the process group led by ``pid``, if that process is still in the cgroup ``cgroup_name``."""
    with contextlib.suppress(ProcessLookupError, FileNotFoundError):
        if _is_in_cgroup(pid, cgroup_name) and os.getpgid(pid) == pid:
            os.killpg(pid, signal.SIGKILL)


def limit_processes(name: str, max_processes: int) -> None:
    """Limit the number of processes and threads in a cgroup. Existing processes keep running."""
    for hierarchy in list_hierarchies():
        limit_file = hierarchy / name / "pids.max"
        if limit_file.exists():
            limit_file.write_text(f"{max_processes}\n", encoding="utf-8")


def disable_swap(name: str) -> None:
    """Disable swap for a cgroup, so that exceeding its memory limit triggers the OOM killer.

    The swap limit works only if the kernel has swap accounting. Without it, a v1 cgroup only gets a swappiness of 0,
    and a v2 cgroup can still swap.
    """
    for hierarchy in list_hierarchies():
        cgroup_path = hierarchy / name
        value_by_file_name = {"memory.swap.max": "0", "memory.swappiness": "0"}
        if (limit_file := cgroup_path / "memory.limit_in_bytes").exists():
            # In cgroup v1, this limit applies to the sum of memory and swap.
            value_by_file_name["memory.memsw.limit_in_bytes"] = limit_file.read_text(encoding="utf-8").strip()
        for file, value in value_by_file_name.items():
            if (cgroup_path / file).exists():
                (cgroup_path / file).write_text(f"{value}\n", encoding="utf-8")


def set_cpu_shares(name: str, shares: int) -> None:
    """Set the CPU shares of a lab's cgroup.

    The shares of the parent cgroup of all labs are then set to the highest value that any lab has.
    """
    with lock.hold_host_lock():
        for hierarchy in list_hierarchies():
            _write_cpu_shares(hierarchy / name, shares)
        _update_parent_cpu_shares()


def _update_parent_cpu_shares() -> None:
    """Find the highest CPU shares of any lab, and set that value on the parent cgroup of all labs.

    All labs together then have the CPU weight of a single lab, so that they cannot starve other programs.
    """
    for hierarchy in list_hierarchies():
        lab_cgroup_paths = [path for path in (hierarchy / PARENT_CGROUP).glob("*") if path.is_dir()]
        if lab_cgroup_paths:
            _write_cpu_shares(hierarchy / PARENT_CGROUP, max(map(_read_cpu_shares, lab_cgroup_paths)))


def _read_cpu_shares(cgroup_path: Path) -> int:
    for file, default_weight in DEFAULT_CPU_WEIGHT_BY_FILE.items():
        with contextlib.suppress(OSError):  # this cgroup version lacks the file, or the lab was just removed
            return int((cgroup_path / file).read_text(encoding="utf-8")) * CPU_SHARES_PER_PROCESS // default_weight
    return 0


def _write_cpu_shares(cgroup_path: Path, shares: int) -> None:
    for file, default_weight in DEFAULT_CPU_WEIGHT_BY_FILE.items():
        if (cgroup_path / file).exists():
            cpu_weight = min(
                max(shares * default_weight // CPU_SHARES_PER_PROCESS, 2),
                MAX_CPU_SHARES * default_weight // CPU_SHARES_PER_PROCESS,
            )
            (cgroup_path / file).write_text(f"{cpu_weight}\n", encoding="utf-8")


def get_memory_cgroup(pid: int) -> str:
    """Return the name of a process's memory cgroup, or an empty string if the process does not exist."""
    try:
        lines = Path(f"/proc/{pid}/cgroup").read_text(encoding="utf-8").splitlines()
    except (FileNotFoundError, ProcessLookupError):
        return ""
    cgroup_by_controller_list = {
        controllers: path.lstrip("/") for _, controllers, path in (line.split(":", 2) for line in lines)
    }
    return next(
        (path for controllers, path in cgroup_by_controller_list.items() if "memory" in controllers.split(",")),
        cgroup_by_controller_list.get("", ""),
    )


def read_memory_usage_and_limit(name: str) -> tuple[int, int]:
    """Return a cgroup's memory usage and limit in bytes, or (0, 0) if the cgroup does not exist."""
    for hierarchy in list_hierarchies():
        for usage_file, limit_file in (
            ("memory.usage_in_bytes", "memory.limit_in_bytes"),
            ("memory.current", "memory.max"),
        ):
            cgroup_path = hierarchy / name
            if (cgroup_path / usage_file).exists():
                limit_text = (cgroup_path / limit_file).read_text(encoding="utf-8").strip()
                return int((cgroup_path / usage_file).read_text(encoding="utf-8")), 0 if limit_text == "max" else int(
                    limit_text
                )
    return 0, 0


def read_cpu_stall_seconds(name: str) -> float:
    """Return the total seconds for which a cgroup was ready to run but got no CPU time.

    Only competition from outside the cgroup counts, not competition among its own processes. Returns 0 if the kernel
    does not provide ``cpu.pressure``.
    """
    for hierarchy in list_hierarchies():
        with contextlib.suppress(OSError):
            for line in (hierarchy / name / "cpu.pressure").read_text(encoding="utf-8").splitlines():
                if line.startswith("full"):
                    return int(line.rpartition("total=")[2]) / 1e6
    return 0.0


def _walk_cgroups(cgroup_paths: list[Path]) -> list[Path]:
    """Return the given cgroups and all their descendants, deepest first."""
    return [Path(path) for cgroup_path in cgroup_paths for path, _, _ in os.walk(cgroup_path, topdown=False)]


def _kill_if_in_cgroup(pid: int, cgroup_name: str) -> None:
    """Kill a process if it is still in the named cgroup. The check is needed because the PID may have been reused."""
    with contextlib.suppress(ProcessLookupError, FileNotFoundError):
        if _is_in_cgroup(pid, cgroup_name):
            os.kill(pid, signal.SIGKILL)


def _is_in_cgroup(pid: int, cgroup_name: str) -> bool:
    """Return whether a process is in the named cgroup or one of its descendants."""
    lines = Path(f"/proc/{pid}/cgroup").read_text(encoding="utf-8").splitlines()
    return any(f"/{cgroup_name}/" in f"{line}/" for line in lines)


def _list_pids(cgroup_paths: list[Path]) -> set[int]:
    pids: set[int] = set()
    for path in _walk_cgroups(cgroup_paths):
        with contextlib.suppress(FileNotFoundError):
            pids.update(int(line) for line in (path / "cgroup.procs").read_text().split())
    return pids


def _thaw_cgroups(cgroup_paths: list[Path]) -> None:
    for path in _walk_cgroups(cgroup_paths):
        for file, value in (("freezer.state", "THAWED"), ("cgroup.freeze", "0")):
            if (path / file).exists():
                (path / file).write_text(value, encoding="utf-8")


def _remove_parent_cgroup_if_empty() -> None:
    """Remove the parent cgroup of all labs if it is empty."""
    for hierarchy in list_hierarchies():
        try:
            (hierarchy / PARENT_CGROUP).rmdir()
        except FileNotFoundError:
            continue
        except OSError as error:
            if error.errno not in {errno.EBUSY, errno.ENOTEMPTY}:
                raise
