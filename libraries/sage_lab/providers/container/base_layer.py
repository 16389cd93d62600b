# ruff: noqa: SIM905 - lists of words read best as text
"""Build the base file system layer that all container nodes share.

The layer is an overlay on the host's ``/``. Nodes see only the host's programs, its libraries and selected
world-readable files from /etc. All other files are hidden by default, using overlayfs whiteouts and opaque directories.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Sequence
from pathlib import Path

from sage_cli.data import get_bundled_path
from sage_lab import files
from sage_lab.errors import ProvisionError
from sage_lab.machine import commands
from sage_lab.model import Completed
from sage_lab.providers.namespaced import USERS_BY_NAME

PROVISION_SCRIPTS_DIRECTORY = get_bundled_path("provision/node")
PROVISION_MOUNT_POINT = Path("/run/provision")
"""The directory on a node where the provisioning scripts are mounted while they run."""
MODE_BY_EMPTY_DIRECTORY = {
    "root": 0o700,
    "tmp": 0o1777,
    **dict.fromkeys(("home", "opt", "srv", "mnt", "media", "run", "boot", "dev", "proc", "sys", "etc", "var"), 0o755),
}
"""Maps each top-level directory that starts empty on a node to its permission bits."""

ETC_ENTRIES_COPIED_TO_NODES = """
    adduser.conf alternatives bash.bashrc bash_completion.d ca-certificates ca-certificates.conf debconf.conf
    debian_version deluser.conf dpkg ethertypes fonts gai.conf group host.conf inputrc iproute2 issue
    issue.net java-17-openjdk ld.so.cache ld.so.conf ld.so.conf.d libaudit.conf locale.alias locale.conf locale.gen
    localtime login.defs lsb-release magic magic.mime mime.types mke2fs.conf mtab netconfig networks
    nsswitch.conf os-release pam.conf pam.d passwd perl profile protocols rmt rpc security services shells
    skel ssl sysctl.conf sysctl.d terminfo timezone ucf.conf vim xattr.conf
""".split()
"""The entries of /etc that are copied to nodes, if they are world-readable."""

EMPTY_ETC_FILES = ("environment", "fstab", "resolv.conf", "motd")
MODE_BY_VAR_SUBDIRECTORY = {
    **dict.fromkeys(("cache", "lib", "local", "log", "mail", "opt", "spool"), 0o755),
    "tmp": 0o1777,
}
_FIRST_REGULAR_UID = 1000
_NOBODY_UID = 65534
_MIN_FIELDS_PER_ACCOUNT_LINE = 4


def is_program_or_library_directory(name: str) -> bool:
    """Return whether a top-level host directory holds programs or libraries, and is therefore visible on nodes."""
    return name in {"usr", "bin", "sbin"} or name.startswith("lib")


def is_system_account(uid: int) -> bool:
    """Return whether the ID belongs to a system user or group. Only system accounts are copied to nodes."""
    return uid < _FIRST_REGULAR_UID or uid == _NOBODY_UID


def populate_upper_directory(upper_directory: Path, shared_directories: Sequence[Path]) -> None:
    """Create the overlayfs layer that hides the host's private files from the nodes.

    The layer is written to ``upper_directory``, which must be empty and on a tmpfs. It includes a world-accessible
    mount point for each of ``shared_directories``.
    """
    upper_directory.chmod(0o755)
    for name in (entry.name for entry in os.scandir("/")):
        if not is_program_or_library_directory(name) and name not in MODE_BY_EMPTY_DIRECTORY:
            os.mknod(upper_directory / name, stat.S_IFCHR, os.makedev(0, 0))
    for name, mode in MODE_BY_EMPTY_DIRECTORY.items():
        _make_opaque_overlay_directory(upper_directory / name, mode)
    _populate_var_directory(upper_directory / "var")
    _populate_etc_directory(upper_directory / "etc")
    for directory in shared_directories:
        _create_mount_point(upper_directory, directory)


def populate_image_root(root: Path, shared_directories: Sequence[Path]) -> None:
    """Create an image's root file system in ``root``, with mount points for the host's program directories."""
    root.chmod(0o755)
    for entry in os.scandir("/"):
        if is_program_or_library_directory(entry.name) and entry.is_symlink():
            (root / entry.name).symlink_to(Path(entry.path).readlink())
        elif is_program_or_library_directory(entry.name):
            (root / entry.name).mkdir()
    for name, mode in MODE_BY_EMPTY_DIRECTORY.items():
        (root / name).mkdir()
        (root / name).chmod(mode)
    _populate_var_directory(root / "var")
    _populate_etc_directory(root / "etc")
    for directory in shared_directories:
        for path in reversed((root / directory.relative_to("/")).parents):
            if path.is_relative_to(root):
                path.mkdir(exist_ok=True)
                _make_world_accessible(path)


def list_program_directories() -> list[Path]:
    """Return the host's top-level program and library directories, which are visible on every node."""
    return sorted(
        Path(entry.path)
        for entry in os.scandir("/")
        if is_program_or_library_directory(entry.name) and entry.is_dir(follow_symlinks=False)
    )


def build_provision_command() -> tuple[str, ...]:
    """Return a shell command that runs all provisioning scripts. If a script fails, the command prints its name."""
    run_script_command = '/bin/sh "$step" || { echo "${step##*/} failed" >&2; exit 1; }'
    return ("/bin/sh", "-c", f"for step in {PROVISION_MOUNT_POINT}/*.sh; do {run_script_command}; done")


def build_provision_environment(authorized_key: str, python_prefix: str) -> list[str]:
    """Return the environment variables for the provisioning scripts, as ``NAME=value`` strings."""
    return [
        f"SAGE_USER={files.CLUSTER_USER}",
        f"SAGE_UID={USERS_BY_NAME[files.CLUSTER_USER].uid}",
        f"SAGE_AUTHORIZED_KEY={authorized_key}",
        f"SAGE_ENVIRONMENT={python_prefix}",
    ]


def check_provision_result(result: Completed) -> None:
    """If provisioning failed, raise ProvisionError with the output of the failed step."""
    if result.returncode != 0:
        raise ProvisionError(
            f"a provisioning step failed: {(result.stderr + result.stdout).strip()[-2000:]}",
            where=str(PROVISION_SCRIPTS_DIRECTORY),
            fix="correct the step named above; each may be run again",
        )


def write_name_resolution_files(etc_directory: Path, hosts_file_text: str) -> None:
    """Write a node's hosts file, and configure the node to use only that file for name resolution."""
    (etc_directory / "hosts").write_text(hosts_file_text, encoding="utf-8")
    nsswitch_path = etc_directory / "nsswitch.conf"
    lines = nsswitch_path.read_text(encoding="utf-8").splitlines() if nsswitch_path.exists() else []
    non_hosts_lines = [line for line in lines if not line.startswith("hosts:")]
    nsswitch_path.write_text("\n".join([*non_hosts_lines, "hosts: files", ""]), encoding="utf-8")


def _make_opaque_overlay_directory(directory: Path, mode: int) -> None:
    directory.mkdir()
    directory.chmod(mode)
    os.setxattr(directory, "trusted.overlay.opaque", b"y")


def _create_mount_point(upper_directory: Path, directory: Path) -> None:
    path = upper_directory
    for part in directory.parts[1:]:
        path /= part
        if path.exists() and stat.S_ISCHR(path.lstat().st_mode):
            path.unlink()
        if not path.exists():
            if path.parent == upper_directory and is_program_or_library_directory(part):
                path.mkdir(mode=0o755)
            elif path.parent == upper_directory:
                _make_opaque_overlay_directory(path, 0o755)
            else:
                path.mkdir()
        _make_world_accessible(path)


def _make_world_accessible(directory: Path) -> None:
    # Only add permissions, so that /tmp and /var/tmp stay writable if they contain a Python environment.
    directory.chmod(stat.S_IMODE(directory.stat().st_mode) | 0o755)


def _populate_var_directory(var_directory: Path) -> None:
    for name, mode in MODE_BY_VAR_SUBDIRECTORY.items():
        (var_directory / name).mkdir()
        (var_directory / name).chmod(mode)
    (var_directory / "run").symlink_to("/run")
    (var_directory / "lock").symlink_to("/run/lock")


def _populate_etc_directory(etc_directory: Path) -> None:
    paths_to_copy = sorted(entry.path for entry in os.scandir("/etc") if entry.name in ETC_ENTRIES_COPIED_TO_NODES)
    commands.run(["cp", "--archive", "--", *paths_to_copy, str(etc_directory)])
    _remove_private_files(etc_directory)
    for name in EMPTY_ETC_FILES:
        (etc_directory / name).touch()
    (etc_directory / "profile.d").mkdir()
    _write_account_files(etc_directory)


def _remove_private_files(directory: Path) -> None:
    """Recursively remove the files in ``directory`` that are not world-readable.

    ``directory`` is a copy of host files. Removing the private ones keeps them off the nodes.
    """
    for entry in list(os.scandir(directory)):
        path = Path(entry.path)
        if entry.is_symlink():
            continue
        if entry.is_dir():
            _remove_private_files(path)
            if not path.stat().st_mode & stat.S_IXOTH:
                commands.run(["rm", "--recursive", "--one-file-system", "--", str(path)])
        elif not path.stat().st_mode & stat.S_IROTH:
            path.unlink()


def _write_account_files(etc_directory: Path) -> None:
    """Write a node's passwd, group and shadow files, keeping only system accounts and locking all passwords."""
    users = _read_system_accounts(etc_directory / "passwd")
    groups = [[*line[:3], ""] for line in _read_system_accounts(etc_directory / "group")]
    _write_lines(etc_directory / "passwd", [":".join([user[0], "x", *user[2:]]) for user in users], 0o644)
    _write_lines(etc_directory / "group", [":".join([group[0], "x", group[2], ""]) for group in groups], 0o644)
    _write_lines(etc_directory / "shadow", [f"{user[0]}:*:19000:0:99999:7:::" for user in users], 0o600)
    _write_lines(etc_directory / "gshadow", [f"{group[0]}:*::" for group in groups], 0o600)


def _read_system_accounts(path: Path) -> list[list[str]]:
    accounts = [line.split(":") for line in path.read_text(encoding="utf-8").splitlines()]
    return [
        line
        for line in accounts
        if len(line) >= _MIN_FIELDS_PER_ACCOUNT_LINE and line[2].isdigit() and is_system_account(int(line[2]))
    ]


def _write_lines(path: Path, lines: list[str], mode: int) -> None:
    path.unlink(missing_ok=True)
    path.touch(mode=mode)
    path.chmod(mode)
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
