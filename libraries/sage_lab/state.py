"""Locate, list and remove the labs on this machine."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import json
import os
import re
import shlex
import shutil
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from sage_cli.atomic_file import replace_file
from sage_cli.formats import UPGRADE_ADVICE, describe_unsupported_format
from sage_lab.errors import LabError, LabNameError, LabNotUpError, SweepError
from sage_lab.ledger import Ledger, register_undo_handler
from sage_lab.machine import capabilities, cgroups, kernel, lock, signals, user_namespace
from sage_lab.machine.namespaces import NETNS_DIRECTORY, call_on_host
from sage_lab.migration import migrate_lab_description
from sage_lab.provider_names import AUTO_VM_PROVIDER, VAGRANT_PROVIDER
from sage_lab.vagrant_project import VagrantProject

SYSTEM_STATE_DIRECTORY = Path("/var/lib/sage-lab")
LAB_DESCRIPTION_FILE_NAME = "lab.json"
MAX_REMOVAL_ATTEMPTS = 20
"""The maximum number of attempts to remove a lab's directory.

Running cluster managers keep writing files there until they notice the removal.
"""
_LAB_NAME_PATTERN = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?")


def get_state_directory() -> Path:
    """Return the directory that stores the state of all labs.

    This is $SAGE_LAB_HOME if set. Otherwise it is /var/lib/sage-lab for root and ~/.local/state/sage-lab for other
    users.
    """
    default_directory = (
        SYSTEM_STATE_DIRECTORY if user_namespace.is_real_root() else Path("~/.local/state/sage-lab").expanduser()
    )
    return Path(os.environ.get("SAGE_LAB_HOME") or default_directory).resolve()


def default_name(provider: str | None = None) -> str:
    """Return the lab name to use when none is given.

    This is $SAGE_LAB, if set. Otherwise, it is the name of the lab that ``vagrant up`` created in the current
    directory. If there is no such lab, the name is derived from the path of the Python environment.

    The lab from ``vagrant up`` is ignored if ``provider`` selects a kind of lab other than Vagrant. ``provider``
    defaults to $SAGE_LAB_PROVIDER.
    """
    if configured_name := os.environ.get("SAGE_LAB"):
        return configured_name
    provider_name = provider or os.environ.get("SAGE_LAB_PROVIDER") or VAGRANT_PROVIDER
    if provider_name in {VAGRANT_PROVIDER, AUTO_VM_PROVIDER} and (project := VagrantProject.find()):
        return project.lab_name
    return f"lab-{hashlib.sha256(sys.prefix.encode()).hexdigest()[:6]}"


def find_vagrant_project(name: str) -> VagrantProject | None:
    """Return the Vagrant project of a lab, or None if the user did not create the lab with ``vagrant up``."""
    if vagrant_directory := (read_lab_description(get_state_directory() / name) or {}).get("adopted"):
        project = VagrantProject(Path(vagrant_directory))
        if "head" in project.read_machine_ids():
            return project
    local_project = VagrantProject.find()
    return local_project if local_project and local_project.lab_name == name else None


def sweep(name: str | None = None, *, unfinished: bool = False) -> list[str]:
    """Remove all resources that a lab has created, even if the lab is broken or only partly built.

    Returns the removed resources. Raises SweepError if any could not be removed.

    Pass ``unfinished=True`` to remove the lab only if it is still incomplete. This protects a lab that another process
    has just finished building.
    """
    directory = get_lab_directory(name)
    if not directory.exists() and not directory.with_suffix(".lock").exists():
        return []
    if directory.exists() and (owner_uid := directory.stat().st_uid) != os.geteuid():
        raise SweepError(
            f"the lab belongs to user {owner_uid}, and this is user {os.geteuid()}",
            where=str(directory),
            fix="run the command as the user who made the lab",
        )
    reject_lab_from_newer_release(directory)
    with lock_lab(directory), signals.defer_termination():
        if unfinished and is_lab_complete(directory.name):
            return []
        # Machines that outlive the lab are cleaned up from the current network, where they are reachable. All other
        # machines are removed from within the host's namespaces.
        lifetime = (read_lab_description(directory) or {}).get("lifetime")
        machines_outlive_lab = lifetime == "own"
        if (
            not machines_outlive_lab and len(Ledger(directory).read_entries()) > 1
        ):  # the first entry is just the directory
            user_namespace.become_root(get_state_directory(), call_on_host)
            if lifetime == "boot":
                capabilities.require_capabilities("removing this lab")
        return (
            remove_lab_resources(directory)
            if machines_outlive_lab
            else call_on_host(lambda: remove_lab_resources(directory))
        )


def names() -> list[str]:
    """Return the names of all labs on this machine, including partly built ones."""
    return _list_lab_names(get_state_directory())


def list_labs_of_root() -> list[str]:
    """Return the names of the labs that this user can use only with sudo. For root, there are none."""
    if user_namespace.is_real_root():
        return []
    directory = get_state_directory() if os.environ.get("SAGE_LAB_HOME") else SYSTEM_STATE_DIRECTORY
    try:
        return [name for name in _list_lab_names(directory) if not os.access(directory / name, os.X_OK)]
    except PermissionError:  # root's state is private, but the control groups of its running labs are not
        parents = (hierarchy / cgroups.PARENT_CGROUP for hierarchy in cgroups.list_hierarchies())
        return sorted({name for parent in parents for name in _list_lab_names(parent)})
    except OSError:
        return []


def reject_lab_of_root(name: str) -> None:
    """Raise LabNotUpError if root has a lab of this name. Call this once the user has turned out to have none."""
    if name in list_labs_of_root():
        # sudo resets PATH and drops the other variables.
        home = [f"SAGE_LAB_HOME={get_state_directory()}"] if os.environ.get("SAGE_LAB_HOME") else []
        command = shlex.join(["sudo", *home, f"SAGE_LAB={name}", f"{sysconfig.get_path('scripts')}/sage-lab"])
        raise LabNotUpError(
            f"the lab {name} belongs to root",
            where=str((get_state_directory() if home else SYSTEM_STATE_DIRECTORY) / name),
            fix=f"run the command with sudo: {command} ...",
        )


def _list_lab_names(directory: Path) -> list[str]:
    if not directory.is_dir():
        return []
    return sorted(path.name for path in directory.iterdir() if path.is_dir() and _LAB_NAME_PATTERN.fullmatch(path.name))


def list_abandoned_labs() -> list[str]:
    """Return the names of the labs that are incomplete and that no process has locked.

    A lab is incomplete if it was partly built, partly removed, or stopped by a reboot.
    """
    labs_with_lock_file = {path.stem for path in get_state_directory().glob("*.lock")}
    return [
        name
        for name in sorted(labs_with_lock_file | set(names()))
        if not is_lab_complete(name) and not lock.is_held(get_state_directory() / f"{name}.lock")
    ]


def is_lab_complete(name: str) -> bool:
    description = read_lab_description(get_state_directory() / name)
    if description is None:
        return False
    if describe_unsupported_format(description):
        return True
    if vagrant_directory := description.get("adopted"):
        return bool(
            VagrantProject(Path(vagrant_directory)).read_machine_ids().get("head")
            == description["made_of"]["machines"]["head"]
        )
    if description.get("lifetime") != "boot":
        return True
    return (
        call_on_host((NETNS_DIRECTORY / name).exists)
        if os.geteuid() == 0
        else user_namespace.exists_in_rootless_namespace(get_state_directory(), NETNS_DIRECTORY / name)
    )


def get_lab_directory(name: str | None) -> Path:
    """Return the path of a lab's directory, which may not exist. Raises LabNameError if the name is invalid."""
    lab_name = default_name() if name is None else name
    if not _LAB_NAME_PATTERN.fullmatch(lab_name):
        raise LabNameError(
            f"{lab_name!r} cannot be a lab's name",
            where="lab",
            fix="use up to 32 lowercase letters, digits and hyphens",
        )
    return get_state_directory() / lab_name


@contextlib.contextmanager
def lock_lab(directory: Path) -> Iterator[None]:
    """Hold the exclusive lock for building or removing the lab. Raises LabBusyError if the lock is taken."""
    try:
        with lock.hold_file_lock(directory.with_suffix(".lock")):
            yield
    finally:
        with contextlib.suppress(OSError):  # there are other labs, or another caller was faster
            user_namespace.remove_labs_directory_if_unused(directory.parent)


def remove_lab_resources(directory: Path) -> list[str]:
    """Remove a lab's resources and its directory, and return a description of each removed resource.

    The caller must hold the lab's lock and be in the host's namespaces.
    """
    with signals.defer_termination():
        removed_resources = Ledger(directory).undo()
    # The directory has no ledger entry if its builder was killed before writing the first line.
    if directory.exists():
        remove_lab_directory(str(directory))
    return removed_resources


@register_undo_handler("directory", is_owned_by_lab=lambda lab, target: target == str(lab))
def remove_lab_directory(directory_path: str) -> bool:
    """Remove a lab's directory, and return whether it existed.

    The ledger, which lists the lab's resources, is deleted last. Raises SweepError if anything is still mounted in the
    directory.
    """
    directory = Path(directory_path)
    if not directory.exists():
        return False
    mount_points = [
        str(mount_point) for mount_point in kernel.list_mount_points() if mount_point.is_relative_to(directory)
    ]
    if mount_points:
        raise SweepError(f"still mounted below it: {', '.join(mount_points)}", where=directory_path, fix="unmount them")
    for tries_left in reversed(range(MAX_REMOVAL_ATTEMPTS)):
        for entry in os.scandir(directory):
            if entry.is_dir(follow_symlinks=False):
                shutil.rmtree(entry.path)
            elif entry.name != Ledger.FILE_NAME:
                Path(entry.path).unlink(missing_ok=True)
        (directory / Ledger.FILE_NAME).unlink(missing_ok=True)
        try:
            directory.rmdir()
            break
        except OSError as error:
            if error.errno != errno.ENOTEMPTY or not tries_left:
                raise
    return True


def read_lab_description(directory: Path) -> dict[str, Any] | None:
    """Return the content of a lab's lab.json, or None if the lab is not fully built or the file is unreadable."""
    try:
        content = json.loads((directory / LAB_DESCRIPTION_FILE_NAME).read_text(encoding="utf-8"))
    except (OSError, ValueError, RecursionError):
        return None
    if not isinstance(content, dict) or not ("topology" in content or describe_unsupported_format(content)):
        return None
    return migrate_lab_description(content)


def reject_lab_from_newer_release(directory: Path) -> None:
    """Raise LabError if a newer release of sage-lab built the lab in ``directory``."""
    if format_problem := describe_unsupported_format(read_lab_description(directory)):
        raise LabError(format_problem, where=str(directory / LAB_DESCRIPTION_FILE_NAME), fix=UPGRADE_ADVICE)


def write_json_atomically(path: Path, content: object, *, durable: bool = True) -> None:
    """Atomically write ``content`` to a file as JSON, and sync it to disk if ``durable`` is true."""
    replace_file(path, f"{json.dumps(content)}\n".encode(), durable=durable)
