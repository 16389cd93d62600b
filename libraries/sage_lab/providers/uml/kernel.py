"""Locates the User Mode Linux kernel, and checks that it boots on this host."""

from __future__ import annotations

import os
from pathlib import Path

from sage_cli.data import get_cache_directory
from sage_lab.errors import CommandTimeoutError
from sage_lab.machine import commands, user_namespace

KERNEL_PROCESS_UID = 29_170
"""The UID under which User Mode Linux runs when root starts a lab. No host account uses this UID."""
KERNEL_PATH_IN_CONTAINER = "/usr/bin/linux.uml"
MODULES_PATH_IN_CONTAINER = "/usr/lib/uml/modules"
KERNEL_ENV_VAR = "SAGE_UML_KERNEL"
"""The environment variable that selects a custom User Mode Linux kernel."""
DISK_IMAGE_NAME = "sage-lab.raw"
"""The file name of the base disk image from which every machine boots."""
TUN_DEVICE = Path("/dev/net/tun")
_BOOT_TIMEOUT_SECONDS = 60.0


def get_image_cache_directory() -> Path:
    """Return the cache directory for the kernel, disk image and Vagrant box. Each of these is built on first use."""
    return Path(os.environ.get("SAGE_BOX_DIRECTORY") or get_cache_directory() / "box").absolute()


def get_kernel_rootfs_directory() -> Path:
    """Return the root directory of the container in which User Mode Linux runs.

    The directory contains only the kernel executable, its libraries and its modules.
    """
    return get_image_cache_directory() / "uml"


def get_kernel_path() -> Path:
    """Return the path of the User Mode Linux executable. $SAGE_UML_KERNEL overrides the default."""
    return Path(
        os.environ.get(KERNEL_ENV_VAR) or get_kernel_rootfs_directory() / KERNEL_PATH_IN_CONTAINER.lstrip("/")
    ).absolute()


def list_kernel_mounts() -> list[tuple[Path, Path]]:
    """Return the bind mounts for the kernel and any installed modules, as (host path, container path) pairs."""
    modules_directory = get_kernel_path().parent.parent / "lib" / "uml" / "modules"
    return [
        (get_kernel_path(), Path(KERNEL_PATH_IN_CONTAINER)),
        *([(modules_directory, Path(MODULES_PATH_IN_CONTAINER))] if modules_directory.is_dir() else []),
    ]


def are_kernel_and_disk_built() -> bool:
    """Return whether the User Mode Linux kernel and the base disk image have been built."""
    return get_kernel_rootfs_directory().exists() and (get_image_cache_directory() / DISK_IMAGE_NAME).exists()


def get_kernel_setup_advice() -> str:
    """Return advice on how to get a working User Mode Linux kernel and disk image."""
    if os.environ.get(KERNEL_ENV_VAR) and are_kernel_and_disk_built():
        return f"set {KERNEL_ENV_VAR} to a kernel built with ARCH=um, or unset it"
    return f"remove {get_kernel_rootfs_directory()} if it exists; 'sage-lab up --provider uml' builds what is missing"


def get_machine_owner_uid() -> int:
    """Return the UID that should own a machine's files and tap devices.

    In a rootless lab the UID is 0, which the user namespace maps to the calling user.
    """
    return KERNEL_PROCESS_UID if user_namespace.is_real_root() else 0


def get_tun_access_advice() -> str:
    """Return the command that gives this user access to tap devices, or an empty string if none is needed."""
    if not TUN_DEVICE.exists():
        return "sudo modprobe tun"
    return "" if os.access(TUN_DEVICE, os.R_OK | os.W_OK) else f"sudo chmod 666 {TUN_DEVICE}"


def try_booting_kernel() -> tuple[bool, str]:
    """Test the User Mode Linux kernel by booting it without a disk.

    Returns a success flag and a message. The message gives the kernel's version and seccomp mode, or the reason for the
    failure.
    """
    kernel_directory = get_kernel_rootfs_directory()
    for path in (kernel_directory, get_kernel_path()):
        if not path.exists():
            return False, f"there is no {path}"
    unshare_command = ["unshare", "--mount", "--pid", "--fork", "--kill-child", f"--mount-proc={kernel_directory}/proc"]
    unshare_command += [] if user_namespace.is_real_root() else ["--user", "--map-root-user"]
    chroot_user_option = (
        f"--userspec={KERNEL_PROCESS_UID}:{KERNEL_PROCESS_UID}" if user_namespace.is_real_root() else "--"
    )
    mount_script = f'mount -t tmpfs tmpfs "$0/tmp" && mount --bind "$1" "$0{KERNEL_PATH_IN_CONTAINER}"'
    shell_command = [
        "sh",
        "-c",
        f'{mount_script} && shift && exec chroot "$@"',
        str(kernel_directory),
        str(get_kernel_path()),
        chroot_user_option,
        str(kernel_directory),
    ]
    kernel_command = [KERNEL_PATH_IN_CONTAINER, "seccomp=on", "mem=64M", "uml_dir=/tmp/", "con=null", "con0=null,fd:1"]
    try:
        result = commands.run_unchecked(
            [*unshare_command, *shell_command, "/usr/bin/tini", "--", *kernel_command], timeout=_BOOT_TIMEOUT_SECONDS
        )
    except CommandTimeoutError:
        return False, f"{get_kernel_path()} does not boot: it hung for {_BOOT_TIMEOUT_SECONDS:g} s"
    version_lines = [line for line in result.stdout.splitlines() if line.startswith("Linux version")]
    if version_lines:
        seccomp_description = (
            "without seccomp mode, so slow" if 'parameters "seccomp=on' in result.stdout else "in seccomp mode"
        )
        return True, f"{' '.join(version_lines[0].split()[:3])}, {seccomp_description}"
    return False, f"{get_kernel_path()} does not boot: {(result.stdout + result.stderr).strip()[-300:] or 'no output'}"
