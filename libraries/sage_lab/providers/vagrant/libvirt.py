"""Controls a lab's virtual machines through ``virsh``: power, pausing, links and removal."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from html import escape, unescape
from pathlib import Path
from statistics import fmean

from sage_lab.errors import HostCommandError, LabError, LabNameError, NodeStateError
from sage_lab.machine import commands
from sage_lab.model import Completed, State

_DELAY_SAMPLE_INTERVALS = 4
"""Each reading of a delay costs a run of virsh."""
_VIRSH_TIMEOUT_SECONDS = 60.0
_SNAPSHOT_TIMEOUT_SECONDS = 300.0
_UPLOAD_TIMEOUT_SECONDS = 1800.0
_VIRSH = ("virsh", "--connect", "qemu:///system")
_MAX_UNWRITTEN_QCOW2_BYTES = 4 * 65536
"""Four clusters hold a new image's tables. The first write adds two more."""
DISK_SUFFIX_PATTERN = r"(?:(?:_\d+)?\.img|-vdb\.qcow2)"
"""The endings that vagrant-libvirt appends to a machine's name, for the disks of its box and for the disk of Ray."""
QEMU_LOG_DIRECTORY = Path("/var/log/libvirt/qemu")
DEFAULT_POOL = "default"
DEFAULT_POOL_DIRECTORY = "/var/lib/libvirt/images"
_MAX_COMMANDS_PER_VIRSH = 200
"""The commands form one argument, which Linux limits to 128 KiB."""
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

    def probe_cpu_delay(self, interval_seconds: float) -> Iterator[float]:
        """Yield the share of time for which the machine's CPUs wait for the host's. Raises HostCommandError."""
        earlier = None
        while delays := re.findall(r"vcpu\.\d+\.delay=(\d+)", run_virsh("domstats", "--vcpu", self.name).stdout):
            now, seconds = time.monotonic(), fmean(map(int, delays)) / 1e9
            if earlier:
                yield min(1.0, max(0.0, seconds - earlier[1]) / (now - earlier[0]))  # a new boot begins at zero
            earlier = now, seconds
            time.sleep(_DELAY_SAMPLE_INTERVALS * interval_seconds)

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


def define_network(xml: str) -> None:
    _run_virsh_with_xml(xml, "net-define")


def define_and_start_network(name: str, xml: str) -> None:
    """Define a network and start it. A network that already runs gets the definition at its next start."""
    define_network(xml)
    if name not in read_virsh_lines("net-list", "--name"):
        run_virsh("net-start", name)


def read_domain_ids() -> dict[str, str]:
    """Return the UUID of each virtual machine in libvirt, keyed by its name."""
    rows = (line.split(maxsplit=1) for line in read_virsh_lines("list", "--all", "--name", "--uuid"))
    return {name: domain_id for domain_id, name in rows}


def list_volumes(pool: str) -> dict[str, str]:
    """Return the path of each volume in an active pool, keyed by the volume's name."""
    volumes = {}
    for row in run_virsh("vol-list", pool).stdout.split("\n")[2:]:
        # virsh escapes the bytes that it cannot print. A file's name may contain any spaces, but no slash.
        raw = re.sub(rb"\\x([0-9a-f]{2})", lambda match: bytes.fromhex(match[1].decode()), row.encode())
        if match := re.fullmatch(r"\s*([^/]*?)\s+(/.*|\S+)", raw.decode(errors="replace"), re.DOTALL):
            name, path = match.groups()
            volumes[Path(path).name if Path(path).name.strip() == name else name] = path
    return volumes


def try_refreshing_pool(pool: str) -> bool:
    """Make libvirt read a pool's files again. It refuses while a volume is being created."""
    return _run_virsh_unchecked("pool-refresh", pool).returncode == 0


def is_volume_unwritten(name: str, pool: str) -> bool:
    """Return whether a volume is an empty file, or a qcow2 image that holds no data."""
    size = read_volume_size(name, pool)
    if size is None or size > _MAX_UNWRITTEN_QCOW2_BYTES:
        return False
    description = run_virsh("vol-dumpxml", "--vol", name, "--pool", pool).stdout
    return size == 0 or "<format type='qcow2'/>" in description.partition("<backingStore>")[0]


def dump_volumes_xml(names: Sequence[str], pool: str) -> list[str]:
    """Return the descriptions of a pool's volumes. One that cannot be read is left out."""
    descriptions = []
    for start in range(0, len(names), _MAX_COMMANDS_PER_VIRSH):
        batch = names[start : start + _MAX_COMMANDS_PER_VIRSH]
        script = " ; ".join(shlex.join(["vol-dumpxml", "--vol", name, "--pool", pool]) for name in batch)
        descriptions += re.findall(r"<volume\b.*?</volume>", _run_virsh_unchecked(script).stdout, re.DOTALL)
    return descriptions


def read_volume_size(name: str, pool: str) -> int | None:
    """Return the length in bytes of a volume's file, or None if there is no such volume."""
    result = _run_virsh_unchecked("vol-info", name, "--pool", pool, "--bytes", "--physical")
    match = re.search(r"Physical:\s+(\d+)", result.stdout)
    return int(match[1]) if match else None


def upload_volume(name: str, pool: str, image: Path, capacity: int) -> None:
    """Write a qcow2 image into a volume, which is created with ``capacity`` bytes if missing."""
    if read_volume_size(name, pool) is None:
        _run_virsh_with_xml(
            f"<volume><name>{escape(name)}</name><capacity>{capacity}</capacity><allocation>0</allocation><target>"
            "<format type='qcow2'/><permissions><mode>0644</mode></permissions></target></volume>",
            "vol-create",
            pool,
        )
    run_virsh("vol-upload", name, str(image), "--pool", pool, timeout=_UPLOAD_TIMEOUT_SECONDS)


def get_requested_pool() -> str:
    """Return the name of the storage pool for the disks of a new lab."""
    return os.environ.get("SAGE_POOL") or DEFAULT_POOL


def read_pool_directory(pool: str) -> str:
    """Return the directory of a pool's volumes, or an empty string if libvirt has no such pool."""
    match = re.search(r"<path>(.*?)/?</path>", _run_virsh_unchecked("pool-dumpxml", pool).stdout)
    return unescape(match[1]) if match else ""


def start_storage_pool(pool: str = DEFAULT_POOL) -> None:
    """Start a storage pool unless it is active. A missing default pool is created; any other raises LabError.

    The vagrant-libvirt plugin needs an active pool. It creates the pool without autostart, so the pool is inactive
    after a reboot.
    """
    if pool in read_virsh_lines("pool-list", "--name"):
        return
    if pool not in (pools := read_virsh_lines("pool-list", "--all", "--name")):
        if pool != DEFAULT_POOL:
            definition = format_command(["pool-define-as", pool, "dir", "--target", "DIRECTORY"])
            raise LabError(
                f"there is no storage pool {pool}",
                where="libvirt",
                fix=f"set SAGE_POOL to one that exists ({', '.join(pools) or 'none does'}), or create it: {definition}",
            )
        # libvirt refuses two pools in one directory, and virt-install puts its "images" pool in the default directory.
        is_taken = DEFAULT_POOL_DIRECTORY in map(read_pool_directory, pools)
        run_virsh("pool-define-as", pool, "dir", "--target", DEFAULT_POOL_DIRECTORY + f"/{pool}" * is_taken)
        run_virsh("pool-autostart", pool)
    elif pool != DEFAULT_POOL or "<pool type='dir'>" not in run_virsh("pool-dumpxml", pool).stdout:
        # Building would format a pool's devices, or make an empty directory in place of an unplugged drive.
        run_virsh("pool-start", pool)
        return
    run_virsh("pool-start", pool, "--build")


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


def require_unused_names(domains: Sequence[str], networks: Sequence[str], pool: str = DEFAULT_POOL) -> None:
    """Raise LabNameError if libvirt already has a machine, volume or network with one of these names."""
    taken_names = {*read_virsh_lines("list", "--all", "--name"), *read_virsh_lines("net-list", "--all", "--name")} & {
        *domains,
        *networks,
    }
    taken_names |= set(list_disks(domains, pool))
    if taken_names:
        raise LabNameError(
            f"libvirt has machines, volumes or networks of these names: {', '.join(sorted(taken_names))}",
            where="libvirt",
            fix="choose another --name, or use the SAGE_LAB_HOME of that lab",
        )


def reject_orphaned_domains(domains: Sequence[str], pool: str = DEFAULT_POOL) -> None:
    """Raise LabNameError if any of the named virtual machines, or a disk of one, already exists in libvirt.

    Pass only the machines that Vagrant is about to create. Nothing shows who owns such a machine, so it must stay.
    """
    machines = sorted(set(read_virsh_lines("list", "--all", "--name")) & set(domains))
    disks = list_disks(domains, pool)
    if machines or disks:
        removal = format_command(
            *(["undefine", name] for name in machines),
            *(["vol-delete", name, "--pool", pool] for name in disks),
        )
        raise LabNameError(
            f"libvirt has machines or disks that Vagrant has no record of: {', '.join([*machines, *disks])}",
            where="libvirt",
            fix="choose another name: 'vagrant destroy -f', then 'SAGE_LAB=NAME vagrant up'; "
            f"or, if nobody needs them: {removal}",
        )


def remove_domain(uuid: str) -> None:
    """Power a machine off and remove it, without its disks. Raises HostCommandError."""
    if uuid in read_virsh_lines("list", "--uuid"):
        run_virsh("destroy", uuid)
    if uuid in read_domain_ids().values():  # a transient machine is gone by now
        run_virsh("undefine", uuid, "--managed-save", "--snapshots-metadata", "--nvram")


def format_command(*virsh_commands: Sequence[str]) -> str:
    """Return a line that a user can paste into a shell to run these virsh commands."""
    return "; ".join(shlex.join([*_VIRSH, *command]) for command in virsh_commands)


def list_disks(domains: Sequence[str], pool: str) -> list[str]:
    """Return the volumes of a pool whose names the plugin would give to these machines' disks."""
    patterns = [re.escape(domain) + DISK_SUFFIX_PATTERN for domain in domains]
    return sorted(name for name in list_volumes(pool) if any(re.fullmatch(one, name) for one in patterns))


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
    return commands.run_unchecked([*_VIRSH, *arguments], timeout=timeout)


def _make_virsh_error(result: Completed) -> HostCommandError:
    return HostCommandError(
        f"{' '.join(result.argv)} ended with {result.returncode}: {result.stderr.strip()[-2000:]}",
        where="this machine",
        fix="check that libvirtd is running and that this user may use it: sage-lab doctor",
    )
