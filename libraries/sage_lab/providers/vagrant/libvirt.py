"""Controls a lab's virtual machines through ``virsh``: power, pausing, links and removal."""

from __future__ import annotations

import contextlib
import re
import tempfile
from collections.abc import Callable, Iterator, Sequence
from html import escape
from pathlib import Path

from sage_lab.errors import (
    HostCommandError,
    LabError,
    LabNameError,
    MissingProgramError,
    NodeStateError,
    SweepError,
)
from sage_lab.ledger import register_undo_handler
from sage_lab.machine import commands
from sage_lab.model import Completed, State

_VIRSH_TIMEOUT_SECONDS = 60.0
_SNAPSHOT_TIMEOUT_SECONDS = 300.0
_UPLOAD_TIMEOUT_SECONDS = 1800.0
_VOLUME_SUFFIX_PATTERN = r"(?:\.img|-vd\w\.\w+)"
QEMU_LOG_DIRECTORY = Path("/var/log/libvirt/qemu")
STORAGE_POOL_NAME = "default"
_STORAGE_POOL_DIRECTORY = "/var/lib/libvirt/images"
_NODE_STATE_BY_DOMAIN_STATE: dict[str, State] = {
    "running": "running",
    "idle": "running",
    "paused": "paused",
    "pmsuspended": "paused",
}
_DOMAIN_GONE_MESSAGES = ("failed to get domain", "domain is not running", "Domain not found", "not found")


def make_domain_or_network_name(lab: str, short_name: str) -> str:
    """Return the name that libvirt uses for one of a lab's nodes or networks. The format must match the Vagrantfile."""
    return f"{lab}_{short_name}"


class Domain:
    """A libvirt virtual machine (a "domain"), controlled through ``virsh``."""

    def __init__(self, lab: str, node: str, cluster_mac_address: str) -> None:
        self.name = make_domain_or_network_name(lab, node)
        self._node_name = node
        self._cluster_mac_address = cluster_mac_address

    def read_state(self) -> State:
        """Return ``running``, ``paused`` or ``stopped``. A machine that does not exist counts as stopped.

        Raises HostCommandError if libvirt does not respond.
        """
        result = _run_virsh_unchecked("domstate", self.name)
        if result.returncode != 0:
            if any(text in result.stderr for text in _DOMAIN_GONE_MESSAGES):
                return "stopped"
            raise _make_virsh_error(result)
        return _NODE_STATE_BY_DOMAIN_STATE.get(result.stdout.strip(), "stopped")

    def get_dhcp_address(self, network_prefix: str) -> str:
        """Return the machine's DHCP address in a network, or an empty string if it has none.

        ``network_prefix`` is a prefix of three octets, such as ``198.18.2``.
        """
        addresses = re.findall(rf"\s({re.escape(network_prefix)}\.\d+)/", run_virsh("domifaddr", self.name).stdout)
        return addresses[-1] if addresses else ""

    def power_off(self) -> None:
        if self.read_state() != "stopped":
            run_virsh("destroy", self.name)

    def power_on(self) -> None:
        if self.read_state() == "stopped":
            run_virsh("start", self.name)

    def freeze(self) -> None:
        """Pause the machine's CPUs. Raises NodeStateError if it is off."""
        if self._require_powered_on("freeze it") == "running":
            run_virsh("suspend", self.name)

    def thaw(self) -> None:
        """Resume the machine's CPUs. Raises NodeStateError if it is off."""
        if self._require_powered_on("thaw it") == "paused":
            run_virsh("resume", self.name)

    def set_cluster_link_state(self, *, plugged: bool) -> None:
        """Connect the machine to the cluster network or disconnect it.

        This also works while the machine is off, and the setting persists across power cycles.
        """
        setlink_arguments = ("domif-setlink", self.name, self._cluster_mac_address, "up" if plugged else "down")
        run_virsh(*setlink_arguments, "--config")  # takes effect only at the next start
        if self.read_state() != "stopped":
            run_virsh(*setlink_arguments)

    def is_cluster_link_connected(self) -> bool:
        """Return whether the machine is connected to the cluster network. This also works while it is off."""
        result = _run_virsh_unchecked("domif-getlink", self.name, self._cluster_mac_address)
        return result.returncode != 0 or result.stdout.split()[-1:] != ["down"]

    def reset(self) -> None:
        """Hard-reset the machine. Raises NodeStateError if it is off."""
        self._require_powered_on("reset it")
        run_virsh("reset", self.name)

    def throttle_disk(self, disk: str, bytes_per_second: int | None) -> None:
        """Limit a disk to ``bytes_per_second`` bytes per second. None removes the limit."""
        run_virsh("blkdeviotune", self.name, disk, "--total-bytes-sec", str(bytes_per_second or 0), "--live")

    def save_snapshot(self, name: str) -> None:
        """Snapshot the machine's memory and disks, replacing any snapshot of the same name."""
        if name in read_virsh_lines("snapshot-list", self.name, "--name"):
            run_virsh("snapshot-delete", self.name, name, timeout=_SNAPSHOT_TIMEOUT_SECONDS)
        run_virsh("snapshot-create-as", self.name, name, timeout=_SNAPSHOT_TIMEOUT_SECONDS)

    def restore_snapshot(self, name: str) -> None:
        """Restore a snapshot, leaving the machine paused. Raises LabError if there is no such snapshot."""
        snapshots = read_virsh_lines("snapshot-list", self.name, "--name")
        if name not in snapshots:
            raise LabError(
                f"there is no snapshot {name!r}",
                where=self._node_name,
                fix=f"snapshots: {', '.join(snapshots) or 'none'}",
            )
        run_virsh("snapshot-revert", self.name, name, "--paused", timeout=_SNAPSHOT_TIMEOUT_SECONDS)

    def _require_powered_on(self, action: str) -> State:
        state = self.read_state()
        if state == "stopped":
            raise NodeStateError(
                f"cannot {action}: the node is stopped", where=self._node_name, fix="power it on first"
            )
        return state


def dump_networks_xml() -> str:
    """Return the concatenated XML definitions of all libvirt networks."""
    names = read_virsh_lines("net-list", "--all", "--name")
    return "\n".join(read_network_xml(name) for name in names)


def read_network_xml(name: str, *, live: bool = False) -> str:
    """Return a network's definition, or with ``live`` the one that it was started with; "" if there is no such network.

    Raises HostCommandError if libvirt does not respond.
    """
    result = _run_virsh_unchecked("net-dumpxml", name, *([] if live else ["--inactive"]))
    if result.returncode != 0 and "failed to get network" not in result.stderr:
        raise _make_virsh_error(result)
    return result.stdout.strip()


def define_and_start_network(name: str, xml: str) -> None:
    """Define a network and start it. A network that already runs gets the definition at its next start."""
    _run_virsh_with_xml(xml, "net-define")
    if name not in read_virsh_lines("net-list", "--name"):
        run_virsh("net-start", name)


def read_domain_ids() -> dict[str, str]:
    """Return the UUID of each virtual machine in libvirt, keyed by its name."""
    rows = (line.split(maxsplit=1) for line in read_virsh_lines("list", "--all", "--name", "--uuid"))
    return {name: domain_id for domain_id, name in rows}


def count_interfaces(domain: str) -> int:
    return len(read_virsh_lines("domiflist", domain, "--inactive")[2:])


def list_volume_names(pool: str) -> list[str]:
    # A name may contain a space. It ends at the gap between the columns, or where the path begins.
    return [re.split(r"\s{2,}|\s/", line)[0] for line in read_virsh_lines("vol-list", pool)[2:]]


def list_domains_with_volumes() -> set[str]:
    """Return the names of the machines that have a volume in the default pool, whether or not the machines exist."""
    return {
        match[1]
        for name in list_volume_names(STORAGE_POOL_NAME)
        if "_vagrant_box_image_" not in name and (match := re.fullmatch(rf"(.+){_VOLUME_SUFFIX_PATTERN}", name))
    }


def read_volume_size(name: str) -> int | None:
    """Return the length in bytes of a volume's file in the default pool, or None if there is no such volume."""
    result = _run_virsh_unchecked("vol-info", name, "--pool", STORAGE_POOL_NAME, "--bytes", "--physical")
    match = re.search(r"Physical:\s+(\d+)", result.stdout)
    return int(match[1]) if match else None


def upload_volume(name: str, image: Path, capacity: int) -> None:
    """Write a qcow2 image into a volume of the default pool, which is created with ``capacity`` bytes if missing."""
    if read_volume_size(name) is None:
        _run_virsh_with_xml(
            f"<volume><name>{escape(name)}</name><capacity>{capacity}</capacity><allocation>0</allocation><target>"
            "<format type='qcow2'/><permissions><mode>0644</mode></permissions></target></volume>",
            "vol-create",
            STORAGE_POOL_NAME,
        )
    run_virsh("vol-upload", name, str(image), "--pool", STORAGE_POOL_NAME, timeout=_UPLOAD_TIMEOUT_SECONDS)


def start_storage_pool() -> None:
    """Start libvirt's default storage pool and enable its autostart. Does nothing if the pool is already active.

    The vagrant-libvirt plugin needs an active pool. It creates the pool without autostart, so the pool is inactive
    after a reboot.
    """
    if STORAGE_POOL_NAME in read_virsh_lines("pool-list", "--name"):
        return
    if STORAGE_POOL_NAME not in (pools := read_virsh_lines("pool-list", "--all", "--name")):
        # libvirt refuses two pools in one directory, and virt-install puts its "images" pool in the default directory.
        pool_directories = re.findall(
            r"<path>(.*?)/?</path>", "".join(run_virsh("pool-dumpxml", pool).stdout for pool in pools)
        )
        directory = (
            f"{_STORAGE_POOL_DIRECTORY}/{STORAGE_POOL_NAME}"
            if _STORAGE_POOL_DIRECTORY in pool_directories
            else _STORAGE_POOL_DIRECTORY
        )
        run_virsh("pool-define-as", STORAGE_POOL_NAME, "dir", "--target", directory)
    run_virsh("pool-start", STORAGE_POOL_NAME, "--build")
    run_virsh("pool-autostart", STORAGE_POOL_NAME)


@contextlib.contextmanager
def transient_domain(name: str, domain_xml_path: Path) -> Iterator[Callable[[], bool]]:
    """Run a temporary virtual machine from an XML definition for the duration of a ``with`` block.

    Yields a function that returns whether the machine is still running. Raises HostCommandError on failure.
    """
    try:
        run_virsh("create", str(domain_xml_path))
        yield lambda: _run_virsh_unchecked("domstate", name).stdout.strip() == "running"
    finally:
        _run_virsh_unchecked("destroy", name)


def require_unused_names(domains: Sequence[str], networks: Sequence[str]) -> None:
    """Raise LabNameError if libvirt already has a machine, volume or network with one of these names.

    Without this check, removing the lab would also delete that existing machine, volume or network.
    """
    taken_names = {*read_virsh_lines("list", "--all", "--name"), *read_virsh_lines("net-list", "--all", "--name")} & {
        *domains,
        *networks,
    }
    taken_names |= {volume for domain in domains for _, volume in _list_volumes(domain)}
    if taken_names:
        raise LabNameError(
            f"libvirt has machines, volumes or networks of these names: {', '.join(sorted(taken_names))}",
            where="libvirt",
            fix="choose another --name, or use the SAGE_LAB_HOME of that lab",
        )


def reject_orphaned_domains(domains: Sequence[str]) -> None:
    """Raise LabNameError if any of the named virtual machines, or a disk of one, already exists in libvirt.

    Pass only the machines that Vagrant is about to create. Nothing shows who owns such a machine, so it must stay.
    """
    existing_names = {*read_virsh_lines("list", "--all", "--name"), *list_domains_with_volumes()}
    if taken_names := sorted(existing_names & set(domains)):
        raise LabNameError(
            f"libvirt has machines or disks that Vagrant has no record of: {', '.join(taken_names)}",
            where="libvirt",
            fix="choose another name: SAGE_LAB=NAME vagrant up",
        )


def _belongs_to_lab(lab_directory: Path, object_name: str) -> bool:
    """Return whether a libvirt object's name starts with the lab's name and an underscore.

    The match is unambiguous because lab names cannot contain underscores.
    """
    return object_name.partition("_")[0] == lab_directory.name


@register_undo_handler("libvirt-domain", is_owned_by_lab=_belongs_to_lab)
def remove_domain(name: str) -> bool:
    """Remove the named machine and its volumes. Returns whether any existed; raises SweepError."""

    def iter_removal_commands() -> Iterator[list[str]]:
        if name in read_virsh_lines("list", "--name"):
            yield ["destroy", name]
        if name in read_virsh_lines("list", "--all", "--name"):  # a transient machine is gone by now
            yield ["undefine", name, "--managed-save", "--snapshots-metadata", "--nvram"]
        # A volume can be deleted only after the machine that uses it.
        yield from (["vol-delete", volume, "--pool", pool] for pool, volume in _list_volumes(name))

    return _run_removal_commands(iter_removal_commands())


@register_undo_handler("libvirt-network", is_owned_by_lab=_belongs_to_lab)
def remove_network(name: str) -> bool:
    """Remove the named network. Returns whether it existed; raises SweepError."""

    def iter_removal_commands() -> Iterator[list[str]]:
        if name in read_virsh_lines("net-list", "--all", "--name"):
            if name in read_virsh_lines("net-list", "--name"):
                yield ["net-destroy", name]
            yield ["net-undefine", name]

    return _run_removal_commands(iter_removal_commands())


@register_undo_handler("libvirt", is_owned_by_lab=lambda lab, target: target == lab.name)
def remove_legacy_lab(lab: str) -> bool:
    """Remove the machines and networks of a lab that the first release of sage-lab built.

    That release recorded only the lab's name, so the machines and networks are found by their name prefix. Returns
    whether any existed. Raises SweepError on failure.
    """
    try:
        domains = [
            name
            for name in read_virsh_lines("list", "--all", "--name")
            if name.startswith(make_domain_or_network_name(lab, ""))
        ]
    except MissingProgramError:
        return False
    removal_results = [remove_domain(domain) for domain in domains]
    removal_results += [
        remove_network(make_domain_or_network_name(lab, network_name)) for network_name in ("control", "cluster")
    ]
    return any(removal_results)


def _list_volumes(domain: str) -> list[tuple[str, str]]:
    """Return the storage volumes of a machine as (pool, volume name) pairs.

    vagrant-libvirt gives the volumes names such as NAME.img and NAME-vdb.qcow2.
    """
    volume_name_pattern = re.compile(rf"{re.escape(domain)}{_VOLUME_SUFFIX_PATTERN}")
    if STORAGE_POOL_NAME in read_virsh_lines(
        "pool-list", "--inactive", "--name"
    ):  # the pool can be inactive after a reboot, which hides its volumes
        run_virsh("pool-start", STORAGE_POOL_NAME)
    volumes = ((pool, name) for pool in read_virsh_lines("pool-list", "--name") for name in list_volume_names(pool))
    return [(pool, volume) for pool, volume in volumes if volume_name_pattern.fullmatch(volume)]


def _run_removal_commands(removal_commands: Iterator[list[str]]) -> bool:
    """Run the given virsh commands, and return whether there were any. Raises SweepError if a command fails."""
    try:
        results = [(command, _run_virsh_unchecked(*command)) for command in removal_commands]
    except MissingProgramError:
        return False  # without virsh, nothing can have been created
    except HostCommandError as error:
        raise SweepError(error.what, where="libvirt", fix="start libvirtd, then sweep again") from error
    failures = [
        f"virsh {' '.join(command)}: {result.stderr.strip()}" for command, result in results if result.returncode
    ]
    if failures:
        raise SweepError("\n  ".join(failures), where="libvirt", fix="see 'virsh list --all', then sweep again")
    return bool(results)


def read_virsh_lines(*arguments: str) -> list[str]:
    return [line.strip() for line in run_virsh(*arguments).stdout.splitlines() if line.strip()]


def run_virsh(*arguments: str, timeout: float = _VIRSH_TIMEOUT_SECONDS) -> Completed:
    """Run virsh on the system's libvirtd. Raises HostCommandError if it fails."""
    result = _run_virsh_unchecked(*arguments, timeout=timeout)
    if result.returncode != 0:
        raise _make_virsh_error(result)
    return result


def _run_virsh_with_xml(xml: str, *arguments: str) -> None:
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", suffix=".xml") as file:
        file.write(xml)
        file.flush()
        run_virsh(*arguments, file.name)


def _run_virsh_unchecked(*arguments: str, timeout: float = _VIRSH_TIMEOUT_SECONDS) -> Completed:
    return commands.run_unchecked(["virsh", "--connect", "qemu:///system", *arguments], timeout=timeout)


def _make_virsh_error(result: Completed) -> HostCommandError:
    return HostCommandError(
        f"{' '.join(result.argv)} ended with {result.returncode}: {result.stderr.strip()[-2000:]}",
        where="this machine",
        fix="check that libvirtd is running and that this user may use it: sage-lab doctor",
    )
