"""Let non-root users run labs ("rootless labs"), by making them root inside a user namespace.

All labs of one user share a user namespace and a mount namespace, and every process that manages these labs joins both.
A namespace disappears with its last process, so an idle process (the "holder") stays inside until the last lab is
removed.

Privileged operations are allowed in these namespaces, but cgroups are unavailable and only one UID is mapped.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import LabError
from sage_lab.machine import detached, kernel, lock

NAMESPACE_HOLDER_PID_SYMLINK = Path("/run/sage-lab.holder")
"""A symlink to the PID file of the process that keeps the rootless namespaces alive. It exists only inside them."""
SSH_CONFIG_DIRECTORY = Path("/etc/ssh/ssh_config.d")
"""The directory of system-wide SSH client settings, which is hidden from rootless labs.

In a user namespace, root's files appear to belong to ``nobody``, so ssh would reject them.
"""
LIBVIRT_SOCKET_DIRECTORY = Path("/run/libvirt")
"""The directory of libvirt's sockets. It stays visible to rootless labs, so that they can control VMs."""
USER_NAMESPACE_SYSCTLS = {
    "user.max_user_namespaces": ("0", "10000"),
    "kernel.unprivileged_userns_clone": ("0", "1"),
    "kernel.apparmor_restrict_unprivileged_userns": ("1", "0"),
}
"""The sysctls that can disable unprivileged user namespaces. Each maps to (disabling value, enabling value)."""
_SYSCTL_FILE = "/etc/sysctl.d/99-sage-lab.conf"
_THREAD_EXIT_TIMEOUT_SECONDS = 1.0


def is_real_root() -> bool:
    """Return whether this process is the host's real root user, as opposed to root in a rootless lab."""
    return os.geteuid() == 0 and not NAMESPACE_HOLDER_PID_SYMLINK.is_symlink()


def become_root(labs_directory: Path, call_on_host: Callable[[Callable[[], None]], None]) -> None:
    """Make this process root inside a user namespace. This cannot be undone.

    Does nothing for the real root user. All labs in ``labs_directory`` share one user namespace. The first call creates
    the namespace, along with an idle process that keeps the namespace alive.

    ``call_on_host`` must run a function in the host's namespaces. The idle process is started through it, because the
    caller may still be inside the namespaces of a removed lab.

    Raises LabError if the host forbids user namespaces or this process has several threads.
    """
    if is_real_root():
        return
    holder_pid_file = _get_namespace_holder_pid_file(labs_directory)
    with lock.hold_file_lock(_get_lock_path(labs_directory)):
        namespace_holder_pid = detached.read_pid_if_running(holder_pid_file)
        if os.geteuid() != 0:
            os.environ.setdefault("HOME", str(Path.home()))  # uid 0 would get root's home directory
            _switch_when_single_threaded(
                (lambda: _join_namespaces(namespace_holder_pid))
                if namespace_holder_pid
                else (lambda: _create_namespaces(holder_pid_file))
            )
        elif namespace_holder_pid and not os.access(f"/proc/{namespace_holder_pid}/ns/user", os.R_OK):
            raise LabError(
                "this process is still in the namespaces of a removed lab, and cannot join the user's current labs",
                where=f"process {os.getpid()}",
                fix="run the command again, from a shell outside of the lab",
            )
        if not namespace_holder_pid and _has_labs(labs_directory):  # the lab may have been removed in the meantime
            call_on_host(lambda: detached.start(["sleep", "infinity"], holder_pid_file))


def exists_in_rootless_namespace(labs_directory: Path, path: Path) -> bool:
    """Return whether ``path`` exists in the mount namespace that rootless labs use.

    ``labs_directory`` is the directory that stores those labs. The caller does not need to be in that namespace.
    """
    namespace_holder_pid = detached.read_pid_if_running(_get_namespace_holder_pid_file(labs_directory))
    return namespace_holder_pid != 0 and Path(f"/proc/{namespace_holder_pid}/root{path}").exists()


def remove_labs_directory_if_unused(labs_directory: Path) -> None:
    """Stop the process that keeps the rootless namespaces alive, and remove ``labs_directory``.

    Raises OSError if a lab still exists.
    """
    if not is_real_root():
        with lock.hold_file_lock(_get_lock_path(labs_directory)):
            if not _has_labs(labs_directory):
                detached.kill_process(str(_get_namespace_holder_pid_file(labs_directory)))
                _get_namespace_holder_pid_file(labs_directory).unlink(missing_ok=True)
    labs_directory.rmdir()


def get_user_namespace_advice() -> str:
    """Return advice on how to enable user namespaces.

    If a sysctl disables them, the advice is a command that changes the sysctl permanently.
    """
    for name, (disabled_value, enabled_value) in USER_NAMESPACE_SYSCTLS.items():
        sysctl_path = Path("/proc/sys", name.replace(".", "/"))
        if sysctl_path.exists() and sysctl_path.read_text(encoding="utf-8").strip() == disabled_value:
            return f"echo {name}={enabled_value} | sudo tee -a {_SYSCTL_FILE} && sudo sysctl -p {_SYSCTL_FILE}"
    return "run it outside of containers and chroots, or as root"


def _get_namespace_holder_pid_file(labs_directory: Path) -> Path:
    return labs_directory / ".holder"


def _get_lock_path(labs_directory: Path) -> Path:
    """Return the path of the file to lock while creating or removing the namespaces of rootless labs.

    The name does not end in ``.lock``, because that suffix is reserved for the locks of individual labs.
    """
    return labs_directory / ".holder-lock"


def _has_labs(labs_directory: Path) -> bool:
    """Return whether ``labs_directory`` contains a lab or the lock file of a lab that is being built."""
    return any(
        path not in {_get_namespace_holder_pid_file(labs_directory), _get_lock_path(labs_directory)}
        for path in labs_directory.iterdir()
    )


def _switch_when_single_threaded(switch_namespaces: Callable[[], None]) -> None:
    """Wait for all other threads to exit, then call ``switch_namespaces``.

    The kernel only lets a single-threaded process enter a user namespace.
    """
    if wait_while(lambda: len(list(Path("/proc/self/task").iterdir())) > 1, Deadline(_THREAD_EXIT_TIMEOUT_SECONDS)):
        raise LabError(
            "a process that has threads cannot enter a user namespace",
            where=f"process {os.getpid()}",
            fix="run 'sage-lab up', then start the program with 'sage-lab exec -- PROGRAM'",
        )
    try:
        switch_namespaces()
    except OSError as error:
        raise LabError(
            f"no rootless lab is possible here: {error.strerror}",
            where="user namespaces",
            fix=get_user_namespace_advice(),
        ) from error


def _create_namespaces(holder_pid_file: Path) -> None:
    uid, gid = os.geteuid(), os.getegid()
    kernel.unshare(kernel.CLONE_NEWUSER | kernel.CLONE_NEWNS)
    for file, content in (("setgroups", "deny"), ("uid_map", f"0 {uid} 1"), ("gid_map", f"0 {gid} 1")):
        Path("/proc/self", file).write_text(content, encoding="utf-8")
    resolv_conf = Path("/etc/resolv.conf").resolve()  # often a file below /run
    resolv_conf_content = resolv_conf.read_bytes() if resolv_conf.exists() else b""
    libvirt_directory_fd = os.open(LIBVIRT_SOCKET_DIRECTORY, os.O_PATH) if LIBVIRT_SOCKET_DIRECTORY.is_dir() else None
    kernel.mount("tmpfs", Path("/run"), "tmpfs", options="mode=755")
    if libvirt_directory_fd is not None:
        LIBVIRT_SOCKET_DIRECTORY.mkdir()
        kernel.mount(
            f"/proc/self/fd/{libvirt_directory_fd}", LIBVIRT_SOCKET_DIRECTORY, flags=kernel.MS_BIND | kernel.MS_REC
        )
        os.close(libvirt_directory_fd)
    if resolv_conf_content and not resolv_conf.exists():
        resolv_conf.parent.mkdir(parents=True, exist_ok=True)
        resolv_conf.write_bytes(resolv_conf_content)
    if SSH_CONFIG_DIRECTORY.is_dir():
        kernel.mount("tmpfs", SSH_CONFIG_DIRECTORY, "tmpfs")
    NAMESPACE_HOLDER_PID_SYMLINK.symlink_to(holder_pid_file)


def _join_namespaces(pid: int) -> None:
    working_directory = Path.cwd()
    for namespace_type, clone_flag in (("user", kernel.CLONE_NEWUSER), ("mnt", kernel.CLONE_NEWNS)):
        with Path(f"/proc/{pid}/ns/{namespace_type}").open("rb") as namespace_file:
            kernel.setns(namespace_file.fileno(), clone_flag)
    os.chdir(working_directory)
