"""The namespaces of this process: the machine's own, or a lab's network.

A namespace belongs to a thread and is inherited by its threads and children. A process that entered a lab does the
lab's own work (mounts, containers) in a short-lived thread that returns to the machine.
"""

from __future__ import annotations

import contextlib
import functools
import os
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import ParamSpec, TypeVar

from sage_lab.errors import LabError, NotRootError
from sage_lab.machine import detached, kernel, user_namespace

Result = TypeVar("Result")
Parameters = ParamSpec("Parameters")
NETWORKS = Path("/run/netns")
"""Where iproute2 keeps named network namespaces; its first namespace makes this a mount point."""
HOSTS = "hosts.controller"
"""The name of the file that a process in a lab sees as /etc/hosts: by it such a process is known."""


@dataclass(frozen=True)
class HostNamespaces:
    """Open descriptors of the machine's own namespaces, kept by a process that entered a lab."""

    mount: int
    network: int


class _Entered:
    host: HostNamespaces | None = None


def need_root(what: str) -> None:
    """Raise NotRootError unless this process is root."""
    if os.geteuid() != 0:
        raise NotRootError(
            f"{what} needs root, this is user {os.geteuid()}",
            where="container lab",
            fix="run it with sudo, or use --provider uml, which needs no root",
        )


def enter(network: Path | None, hosts: Path, hidden: Path) -> None:
    """Join the network, if any, and see ``hosts`` as /etc/hosts, from the calling thread on; may be repeated.

    Mounts below ``hidden`` are dropped from this process's view, so that it keeps no lab's disk alive.
    Raises LabError when this machine has no /etc/hosts, or the caller is not root.
    """
    need_root("entering the lab's network")
    if not Path("/etc/hosts").exists():
        raise LabError(
            "a lab replaces this machine's hosts file, but there is none",
            where="/etc/hosts",
            fix="echo 127.0.0.1 localhost | sudo tee /etc/hosts",
        )
    if network is not None and in_network(network):
        return
    host = _host_of_entered() or _open_namespaces("thread-self")
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount("none", Path("/"), flags=kernel.MS_REC | kernel.MS_SLAVE)
    for point in reversed(kernel.mount_points()):
        if hidden in point.parents:  # not itself: the lab's own files lie there
            kernel.umount(point, kernel.MNT_DETACH)
    if _is_in_a_lab("thread-self"):
        # The last lab's file may be deleted, and nothing can be mounted on a deleted file.
        kernel.umount(Path("/etc/hosts"), kernel.MNT_DETACH)
    kernel.mount(str(hosts), Path("/etc/hosts"), flags=kernel.MS_BIND)
    _Entered.host = host
    if network is not None:
        _join_network(network)


@contextlib.contextmanager
def restored() -> Iterator[None]:
    """Afterwards the calling thread has the namespaces that it has now. Raises OSError without the right to return."""
    before = _open_namespaces("thread-self")
    try:
        yield
    finally:
        try:
            if not _is_current(before.mount, "mnt"):
                directory = Path.cwd()
                kernel.unshare(kernel.CLONE_FS)
                kernel.setns(before.mount, kernel.CLONE_NEWNS)
                os.chdir(directory)
            if not _is_current(before.network, "net"):
                kernel.setns(before.network, kernel.CLONE_NEWNET)
        finally:
            os.close(before.mount)
            os.close(before.network)


def sees_hosts(hosts: Path) -> bool:
    """Whether the calling thread has this file as /etc/hosts, as after `enter`."""
    return hosts.exists() and Path("/etc/hosts").exists() and hosts.samefile("/etc/hosts")


def in_network(network: Path) -> bool:
    here = Path("/proc/thread-self/ns/net").stat()
    try:
        there = on_host(network.stat)
    except FileNotFoundError:
        return False
    return os.path.samestat(here, there)


def on_host(work: Callable[[], Result]) -> Result:
    """Do the work in the machine's own namespaces and return its result."""
    host = _host_of_entered()
    if host is None:
        return work()

    def go_back() -> None:
        kernel.unshare(kernel.CLONE_FS)
        kernel.setns(host.mount, kernel.CLONE_NEWNS)
        # A rootless lab cannot return to this machine's network; what needs that keeps a thread there.
        if user_namespace.is_root():
            kernel.setns(host.network, kernel.CLONE_NEWNET)

    return in_thread(go_back, work)


def outside(work: Callable[Parameters, Result]) -> Callable[Parameters, Result]:
    """Decorate a function to run in the machine's own namespaces."""

    @functools.wraps(work)
    def wrapped(*args: Parameters.args, **kwargs: Parameters.kwargs) -> Result:
        return on_host(lambda: work(*args, **kwargs))

    return wrapped


def on_network(network: Path, work: Callable[[], Result]) -> Result:
    """Do the work (sockets, not files) in a network namespace and return its result."""
    if in_network(network):
        return work()
    return in_thread(lambda: _join_network(network), work)


def in_thread(prepare: Callable[[], None], work: Callable[[], Result]) -> Result:
    """Do both in a thread of their own, whose namespaces ``prepare`` changes, and return the result of the work."""
    results: list[Result] = []
    errors: list[BaseException] = []

    def body() -> None:
        try:
            prepare()
            results.append(work())
        except BaseException as error:  # noqa: BLE001 - raised in the calling thread
            errors.append(error)

    thread = threading.Thread(target=body, name="sage-lab-namespace")
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
    return results[0]


def _join_network(network: Path) -> None:
    descriptor = on_host(lambda: os.open(network, os.O_RDONLY | os.O_CLOEXEC))
    try:
        kernel.setns(descriptor, kernel.CLONE_NEWNET)
    finally:
        os.close(descriptor)


def _is_current(descriptor: int, kind: str) -> bool:
    return os.path.samestat(os.fstat(descriptor), Path("/proc/thread-self/ns", kind).stat())


def _open_namespaces(process: str) -> HostNamespaces:
    flags = os.O_RDONLY | os.O_CLOEXEC
    directory = f"/proc/{process}/ns"
    mount = os.open(f"{directory}/mnt", flags)
    try:
        return HostNamespaces(mount, os.open(f"{directory}/net", flags))
    except OSError:
        os.close(mount)
        raise


def _host_of_entered() -> HostNamespaces | None:
    """The machine's namespaces when this process is in a lab, by its own doing or by inheritance."""
    if _Entered.host is None and _is_in_a_lab("thread-self"):
        # When the last lab of a user is gone, the next one is made where this process is.
        try:
            other = _ancestor_outside() if user_namespace.is_root() else "thread-self"
            _Entered.host = _open_namespaces(str(detached.process_of(user_namespace.HOLDER) or other))
        except OSError as error:
            raise LabError(
                f"this process is in a lab's network, and cannot open the machine's namespaces: {error.strerror}",
                where=str(error.filename),
                fix="keep the shell that ran 'sage-lab exec' alive until the command ends (no '(... &)', no daemon), "
                "or start the program outside of the lab and call Lab.enter() in it",
            ) from error
    return _Entered.host


def _is_in_a_lab(process: str) -> bool:
    lines = Path(f"/proc/{process}/mountinfo").read_text(encoding="utf-8", errors="surrogateescape").splitlines()
    fields = [line.split() for line in lines]
    return any(one[4] == "/etc/hosts" and f"/{HOSTS}" in one[3] for one in fields)


def _ancestor_outside() -> int:
    """The nearest ancestor of this process that is in no lab."""
    process = os.getppid()
    while process > 0:
        if not _is_in_a_lab(str(process)):
            return process
        stat = Path(f"/proc/{process}/stat").read_text(encoding="utf-8")
        process = int(stat.rpartition(")")[2].split()[1])
    raise LabError(
        "this process is in a lab's network, and it has no ancestor outside of one",
        where=f"process {os.getpid()}",
        fix="run the command from a shell outside of the lab",
    )
