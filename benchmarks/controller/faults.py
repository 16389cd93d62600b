"""Faults that affect sage-cluster itself. Each function injects one fault and checks the recovery."""

from __future__ import annotations

import errno
import multiprocessing
import os
import signal
import time
from contextlib import suppress
from multiprocessing.context import ForkProcess
from pathlib import Path
from random import Random

from benchmarks.controller.commands import ControllerHarness
from benchmarks.errors import BenchmarkError
from sage_cluster import ClusterManager
from sage_lab.machine import kernel

SUSPEND_DURATION_SECONDS = 3.0
"""How long processes are paused to simulate a suspended machine.

This is longer than the benchmark's ``recovery.silent_after`` setting, after which a silent node counts as lost.
"""
SECONDS_PER_DAY = 86400
FORK_CONTEXT = multiprocessing.get_context("fork")
CONCURRENT_CONFIG_EDIT_COUNT = 10
STATE_FILES_TO_CORRUPT = (
    "operation_lock",
    "supervisor_lock",
    "supervisor_states",
    "wanted",
    "journal",
    "journal_lock",
)


def run_and_kill_commands(controller: ControllerHarness, rng: Random, kill_count: int) -> None:
    """Run sage-cluster commands such as `start` and `stop`, and kill each one after a random delay.

    Each command is run ``kill_count`` times. The order is random.
    """
    argv_by_operation = {
        "start": ["start"],
        "stop": ["stop"],
        "restart": ["restart"],
        "rolling restart": ["restart", "--rolling"],
        "scale add": ["scale", "add", controller.spare_host],
        "scale remove": ["scale", "remove", controller.spare_host],
        "config set": ["config", "set", "monitor.refresh_interval"],
    }
    duration_by_operation = {}
    for name, argv in argv_by_operation.items():
        started_at = time.monotonic()
        controller.run_checked(*argv, *_make_random_arguments(name, rng))
        duration_by_operation[name] = time.monotonic() - started_at
        controller.run_checked("start")
    operations_to_kill = [name for name in argv_by_operation for _ in range(kill_count)]
    rng.shuffle(operations_to_kill)
    for name in operations_to_kill:
        process = controller.start_command(*argv_by_operation[name], *_make_random_arguments(name, rng))
        kill_delay = rng.uniform(0.0, duration_by_operation[name])
        process.join(kill_delay)
        process.kill()
        process.join()
        controller.check_no_data_lost(f"'{name}' was killed after {kill_delay:.3f} s")
    controller.run_command("scale", "remove", controller.spare_host)  # may fail: the spare may be half added or absent
    controller.run_checked("start")
    controller.wait_for_node_states("running")
    controller.check_no_data_lost("the next start")


def inject_supervisor_kill(controller: ControllerHarness, _: Random) -> None:
    """Kill the supervisor, and check that the next `sage-cluster start` launches exactly one new supervisor."""
    os.kill(controller.supervisor_process.pid(), signal.SIGKILL)
    controller.run_checked("start")
    if len(controller.find_supervisor_pids()) != 1:
        raise BenchmarkError(
            f"supervisors: {controller.find_supervisor_pids()}", where="after a kill", fix="expected one"
        )


def inject_machine_suspend(controller: ControllerHarness, rng: Random) -> None:
    """Simulate a machine suspend: pause the supervisor and a running `restart --rolling` with SIGSTOP.

    The pause must not cause any node to be reported as lost.
    """
    supervisor_pid = controller.supervisor_process.pid()
    process = controller.start_command("restart", "--rolling")
    process.join(rng.uniform(0.0, 0.2))
    for pid in (supervisor_pid, process.pid or 0):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGSTOP)
    time.sleep(SUSPEND_DURATION_SECONDS)  # the simulated sleep
    for pid in (supervisor_pid, process.pid or 0):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)
    process.join(30)
    if process.exitcode != 0:
        raise BenchmarkError(f"status {process.exitcode}", where="an operation that slept", fix="see the journal")
    controller.wait_for(lambda: any(event["event"] == "paused" for event in controller.read_events()), "the pause")


def inject_clock_jump(controller: ControllerHarness, rng: Random) -> None:
    """Simulate a clock jump of up to a day, and check that sage-cluster still recognises its running supervisor.

    A process's start time is computed from the boot time in /proc/stat, which changes when the clock jumps. A check
    that compares start times could then mistake the supervisor for another process. This function fakes only the boot
    time, and leaves the system clock unchanged.
    """
    lines = Path("/proc/stat").read_text().splitlines()
    jump_seconds = rng.randint(-SECONDS_PER_DAY, SECONDS_PER_DAY)
    shifted_lines = [
        f"btime {int(line.split()[1]) + jump_seconds}" if line.startswith("btime") else line for line in lines
    ]
    fake_proc_stat_path = controller.config.path.with_name("stat")
    fake_proc_stat_path.write_text("\n".join(shifted_lines) + "\n")
    kernel.mount(str(fake_proc_stat_path), Path("/proc/stat"), flags=kernel.MS_BIND)
    try:
        original_supervisor_pid = controller.supervisor_process.pid()
        controller.run_checked("start")
        if [original_supervisor_pid] != controller.find_supervisor_pids():
            raise BenchmarkError(
                "another supervisor started", where=f"clock set by {jump_seconds} s", fix="see its lock"
            )
        controller.wait_for_node_states("running")
        controller.run_checked("stop")
        controller.run_checked("start")
    finally:
        kernel.umount(Path("/proc/stat"))
        fake_proc_stat_path.unlink()


def inject_full_disk(controller: ControllerHarness, rng: Random) -> None:
    """Fill the disk that holds the configuration, and check that repairing and stopping the cluster still work."""
    disk_filler_path = controller.config.path.with_name("filler")
    with disk_filler_path.open("wb", buffering=0) as file:
        for chunk_bytes in (1 << 16, 1 << 10, 1):
            with suppress(OSError):
                while file.write(b"x" * chunk_bytes):
                    pass
    try:
        worker = rng.choice(controller.config.load().workers)
        _simulate_worker_failure(controller, worker.host)
        controller.wait_for_node_states("running")
        success, output = controller.run_command("config", "set", "monitor.refresh_interval", "77")
        if success or os.strerror(errno.ENOSPC) not in output:
            raise BenchmarkError(f"'config set' printed: {output}", where="a full disk", fix="report ENOSPC")
        controller.run_checked("stop")
        controller.wait_for_node_states("stopped")
        controller.run_command("start")
    finally:
        disk_filler_path.unlink()
    controller.run_checked("start")


def inject_state_corruption(controller: ControllerHarness, rng: Random) -> None:
    """Truncate or corrupt the state files, as a power cut or a bad disk would."""
    for name in STATE_FILES_TO_CORRUPT:
        file: Path = getattr(controller.paths, name)
        content = file.read_bytes() if file.exists() else b""
        corrupted_versions = [
            content[: rng.randint(0, len(content))],
            b"",
            b"\0" * len(content),
            rng.randbytes(200),
            b'{"head": 3}',
        ]
        file.write_bytes(rng.choice(corrupted_versions))
    if rng.random() < 1 / len(corrupted_versions):
        controller.paths.supervisor_lock.unlink(missing_ok=True)
    controller.run_command("status")
    controller.run_checked("stop")
    controller.wait_for_node_states("stopped")
    controller.wait_for(lambda: not controller.find_supervisor_pids(), "the end of the supervisor")
    controller.run_checked("start")
    controller.reset_data_loss_check()


def inject_concurrent_edits(controller: ControllerHarness, rng: Random) -> None:
    """Edit the configuration file while commands also write to it. All edits must be preserved."""
    path = controller.config.path

    def edit_config() -> None:
        for number in range(CONCURRENT_CONFIG_EDIT_COUNT):
            time.sleep(rng.uniform(0.0, 0.1))
            _save_file(path, f"{path.read_text()}# edit {number}\n", in_place=rng.random() < 0.5)  # noqa: PLR2004

    editor_process = FORK_CONTEXT.Process(target=edit_config)
    editor_process.start()
    for _ in range(CONCURRENT_CONFIG_EDIT_COUNT):
        controller.run_command("config", "set", "monitor.refresh_interval", str(rng.randint(1, 99)))
    controller.run_checked("scale", "add", controller.spare_host)
    controller.run_checked("scale", "remove", controller.spare_host)
    _join_and_check_exit_code(editor_process)
    controller.required_comments |= {f"# edit {number}" for number in range(CONCURRENT_CONFIG_EDIT_COUNT)}


FAULT_INJECTORS = (
    inject_supervisor_kill,
    inject_machine_suspend,
    inject_clock_jump,
    inject_full_disk,
    inject_state_corruption,
    inject_concurrent_edits,
)


def _save_file(path: Path, text: str, *, in_place: bool) -> None:
    """Save a file as editors do: in place, or by renaming a new file over it."""
    if in_place:
        path.write_text(text)
        return
    path.with_name("saved").write_text(text)
    path.with_name("saved").replace(path)


def _simulate_worker_failure(controller: ControllerHarness, worker: str) -> None:
    """Simulate a worker failure.

    The call runs in a child process, so that the parent stays single-threaded and safe to fork.
    """
    process = FORK_CONTEXT.Process(target=lambda: ClusterManager(controller.config).workers.simulate_failure(worker))
    process.start()
    _join_and_check_exit_code(process)


def _join_and_check_exit_code(process: ForkProcess) -> None:
    process.join()
    if process.exitcode:
        raise BenchmarkError(f"status {process.exitcode}", where="the campaign itself", fix="see its output")


def _make_random_arguments(operation: str, rng: Random) -> list[str]:
    return [str(rng.randint(1, 99))] if operation == "config set" else []
