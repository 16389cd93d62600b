"""Switch between the host's Linux namespaces and those of a lab.

Each thread has its own current namespaces, which new threads and child processes inherit. Mounts and containers must be
managed from the host's namespaces. A process that has entered a lab therefore does such work in a temporary thread,
which switches back to the host.
"""

from __future__ import annotations

import contextlib
import functools
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import ParamSpec, TypeVar

from sage_lab.errors import LabError, NotRootError
from sage_lab.machine import capabilities, detached, kernel, ssh_settings, user_namespace

Result = TypeVar("Result")
Parameters = ParamSpec("Parameters")
NETNS_DIRECTORY = Path("/run/netns")
"""iproute2's directory of named network namespaces. It becomes a mount point when the first one is created."""
CONTROLLER_HOSTS_FILE_NAME = "hosts.controller"
"""The name of the file that is mounted on /etc/hosts when a process enters a lab.

The presence of this mount shows that a process is inside a lab.
"""


@dataclass(frozen=True)
class NamespaceDescriptors:
    """File descriptors of the host's namespaces. A process that enters a lab keeps them in order to switch back."""

    mount_fd: int
    network_fd: int


class _SavedNamespaces:
    host: NamespaceDescriptors | None = None


def require_root(action: str, needed_capabilities: Sequence[str] = capabilities.LAB_CAPABILITIES) -> None:
    """Raise NotRootError unless this process is root and has the capabilities."""
    if os.geteuid() != 0:
        raise NotRootError(
            f"{action} needs root, this is user {os.geteuid()}",
            where="container lab",
            fix="run it with sudo, or use --provider uml, which needs no root",
        )
    capabilities.require_capabilities(action, needed_capabilities)


def enter_lab_namespaces(
    netns_path: Path | None, hosts_file: Path, labs_directory: Path, node_hosts: Sequence[str] = ()
) -> None:
    """Move the calling thread into a lab's namespaces. Repeated calls are harmless.

    ``netns_path`` is the network namespace to join, if any. ``hosts_file`` is the file to mount as /etc/hosts. The
    thread gets its own mount namespace, in which everything below ``labs_directory`` is unmounted. Otherwise, that
    namespace would keep the nodes' disks mounted and in use. There, ssh's settings do not apply to ``node_hosts``.

    Raises LabError if /etc/hosts does not exist or the caller is not root.
    """
    require_root("entering the lab's network", [capabilities.SYS_ADMIN])
    if not Path("/etc/hosts").exists():
        raise LabError(
            "a lab replaces this machine's hosts file, but there is none",
            where="/etc/hosts",
            fix="echo 127.0.0.1 localhost | sudo tee /etc/hosts",
        )
    if netns_path is not None and is_in_network_namespace(netns_path):
        return
    host_namespaces = _get_host_namespaces() or _open_namespaces("thread-self")
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount("none", Path("/"), flags=kernel.MS_REC | kernel.MS_SLAVE)
    for mount_point in reversed(kernel.list_mount_points()):
        if labs_directory in mount_point.parents:  # keep `labs_directory` itself mounted: it holds the lab's files
            kernel.umount(mount_point, kernel.MNT_DETACH)
    if _is_in_lab_mount_namespace("thread-self"):
        # The previous lab's file may have been deleted, and nothing can be mounted on a deleted file.
        kernel.umount(Path("/etc/hosts"), kernel.MNT_DETACH)
    kernel.mount(str(hosts_file), Path("/etc/hosts"), flags=kernel.MS_BIND)
    ssh_settings.exempt_hosts(node_hosts, hosts_file.parent)
    _SavedNamespaces.host = host_namespaces
    if netns_path is not None:
        _join_network_namespace(netns_path)


@contextlib.contextmanager
def preserve_namespaces() -> Iterator[None]:
    """Restore the calling thread's namespaces when the ``with`` block exits. Raises OSError if not permitted."""
    previous_namespaces = _open_namespaces("thread-self")
    try:
        yield
    finally:
        try:
            if not _is_current_namespace(previous_namespaces.mount_fd, "mnt"):
                working_directory = Path.cwd()
                kernel.unshare(kernel.CLONE_FS)
                kernel.setns(previous_namespaces.mount_fd, kernel.CLONE_NEWNS)
                os.chdir(working_directory)
            if not _is_current_namespace(previous_namespaces.network_fd, "net"):
                kernel.setns(previous_namespaces.network_fd, kernel.CLONE_NEWNET)
        finally:
            os.close(previous_namespaces.mount_fd)
            os.close(previous_namespaces.network_fd)


def is_hosts_file_mounted(hosts_file: Path) -> bool:
    """Return whether the given file is mounted on /etc/hosts for the calling thread."""
    return hosts_file.exists() and Path("/etc/hosts").exists() and hosts_file.samefile("/etc/hosts")


def is_in_network_namespace(netns_path: Path) -> bool:
    current_namespace = Path("/proc/thread-self/ns/net").stat()
    try:
        target_namespace = call_on_host(netns_path.stat)
    except FileNotFoundError:
        return False
    return os.path.samestat(current_namespace, target_namespace)


def call_on_host(function: Callable[[], Result]) -> Result:
    """Call ``function`` in the host's namespaces, and return its result."""
    host_namespaces = _get_host_namespaces()
    if host_namespaces is None:
        return function()

    def enter_host_namespaces() -> None:
        kernel.unshare(kernel.CLONE_FS)
        kernel.setns(host_namespaces.mount_fd, kernel.CLONE_NEWNS)
        # A rootless lab cannot rejoin the host's network; code that needs that network must keep a thread in it.
        if user_namespace.is_real_root():
            kernel.setns(host_namespaces.network_fd, kernel.CLONE_NEWNET)

    return call_in_thread(enter_host_namespaces, function)


def runs_in_host_namespaces(function: Callable[Parameters, Result]) -> Callable[Parameters, Result]:
    """Decorate a function so that it always runs in the host's namespaces."""

    @functools.wraps(function)
    def wrapper(*args: Parameters.args, **kwargs: Parameters.kwargs) -> Result:
        return call_on_host(lambda: function(*args, **kwargs))

    return wrapper


def call_in_network_namespace(netns_path: Path, function: Callable[[], Result]) -> Result:
    """Call ``function`` in a network namespace, and return its result. The mount namespace is not changed."""
    if is_in_network_namespace(netns_path):
        return function()
    return call_in_thread(lambda: _join_network_namespace(netns_path), function)


def call_in_thread(switch_namespaces: Callable[[], None], function: Callable[[], Result]) -> Result:
    """Call ``function`` in a new thread, and return its result.

    The new thread calls ``switch_namespaces`` first, so the caller's own namespaces do not change.
    """
    results: list[Result] = []
    errors: list[BaseException] = []

    def run_thread() -> None:
        try:
            switch_namespaces()
            results.append(function())
        except BaseException as error:  # noqa: BLE001 - raised in the calling thread
            errors.append(error)

    thread = threading.Thread(target=run_thread, name="sage-lab-namespace")
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
    return results[0]


def _join_network_namespace(netns_path: Path) -> None:
    descriptor = call_on_host(lambda: os.open(netns_path, os.O_RDONLY | os.O_CLOEXEC))
    try:
        kernel.setns(descriptor, kernel.CLONE_NEWNET)
    finally:
        os.close(descriptor)


def _is_current_namespace(descriptor: int, namespace_type: str) -> bool:
    return os.path.samestat(os.fstat(descriptor), Path("/proc/thread-self/ns", namespace_type).stat())


def _open_namespaces(pid_or_self: str) -> NamespaceDescriptors:
    flags = os.O_RDONLY | os.O_CLOEXEC
    directory = f"/proc/{pid_or_self}/ns"
    mount_fd = os.open(f"{directory}/mnt", flags)
    try:
        return NamespaceDescriptors(mount_fd, os.open(f"{directory}/net", flags))
    except OSError:
        os.close(mount_fd)
        raise


def _get_host_namespaces() -> NamespaceDescriptors | None:
    """Return the host's namespaces if this process is inside a lab, and None otherwise."""
    if _SavedNamespaces.host is None and _is_in_lab_mount_namespace("thread-self"):
        # Once a user's last lab is gone, the next one is created in this process's current namespaces.
        try:
            fallback_process = _find_ancestor_outside_lab() if user_namespace.is_real_root() else "thread-self"
            _SavedNamespaces.host = _open_namespaces(
                str(detached.read_pid_if_running(user_namespace.NAMESPACE_HOLDER_PID_SYMLINK) or fallback_process)
            )
        except OSError as error:
            raise LabError(
                f"this process is in a lab's network, and cannot open the machine's namespaces: {error.strerror}",
                where=str(error.filename),
                fix="keep the shell that ran 'sage-lab exec' alive until the command ends (no '(... &)', no daemon), "
                "or start the program outside of the lab and call Lab.enter() in it",
            ) from error
    return _SavedNamespaces.host


def _is_in_lab_mount_namespace(pid_or_self: str) -> bool:
    lines = Path(f"/proc/{pid_or_self}/mountinfo").read_text(encoding="utf-8", errors="surrogateescape").splitlines()
    mount_entries = [line.split() for line in lines]
    return any(
        mount_fields[4] == "/etc/hosts" and f"/{CONTROLLER_HOSTS_FILE_NAME}" in mount_fields[3]
        for mount_fields in mount_entries
    )


def _find_ancestor_outside_lab() -> int:
    """Return the PID of the nearest ancestor process that is not inside a lab."""
    pid = os.getppid()
    while pid > 0:
        if not _is_in_lab_mount_namespace(str(pid)):
            return pid
        stat = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8")
        pid = int(stat.rpartition(")")[2].split()[1])
    raise LabError(
        "this process is in a lab's network, and it has no ancestor outside of one",
        where=f"process {os.getpid()}",
        fix="run the command from a shell outside of the lab",
    )
