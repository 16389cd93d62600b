"""Writes the files needed to use a lab: hosts files, host keys, and the OpenSSH and SAGE configurations."""

from __future__ import annotations

import os
import re
import socket
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from sage_cli.formats import FORMAT_VERSION_ENTRY
from sage_lab.inventory import Inventory
from sage_lab.machine import commands
from sage_lab.machine.namespaces import CONTROLLER_HOSTS_FILE_NAME
from sage_lab.model import (
    CLUSTER_NETWORK_PREFIX,
    CONTROL_NETWORK_PREFIX,
    CONTROLLER_LAST_OCTET,
    LOOPBACK_ADDRESS,
    LabNode,
)

CLUSTER_USER = "sage"
SSH_PORT = 22
HOST_KEY_FILE_NAME = "ssh_host_ed25519_key"
RAY_TEMP_DIRECTORY = "/tmp/ray"  # noqa: S108 - on the nodes
SHARED_DIRECTORY = "/mnt/shared"
"""A directory that all container nodes can read and write. Its content survives the loss of a node."""
HOST_MOUNTS_DIRECTORY = "/mnt/host"
"""The directory in which container nodes see this machine's files that are mounted while the lab is up."""
SSH_CONNECT_TIMEOUT_SECONDS = 10
"""OpenSSH's connect timeout in seconds. It is increased for labs with slow nodes."""
SLOWDOWN_ENTRY_POINT_GROUP = "sage_lab.slow_nodes"
"""The entry point group through which other packages increase their timeouts for a slow lab.

Each entry point is called with the path of the SAGE configuration and the factor to multiply timeouts by.
"""


def make_controller_addresses(control_prefix: str, cluster_prefix: str) -> dict[str, str]:
    """Return the IP addresses that this machine has in the lab's networks, keyed by host name.

    ``control_prefix`` and ``cluster_prefix`` are network prefixes of three octets, such as ``198.18.0``.
    """
    return {
        "controller": f"{cluster_prefix}.{CONTROLLER_LAST_OCTET}",
        "controller-control": f"{control_prefix}.{CONTROLLER_LAST_OCTET}",
    }


CONTROLLER_ADDRESSES = make_controller_addresses(CONTROL_NETWORK_PREFIX, CLUSTER_NETWORK_PREFIX)


def create_ssh_key(path: Path, comment: str) -> str:
    """Create an ed25519 key pair whose private key only the owner can read, and return the public key."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    commands.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", str(path)])
    return path.with_name(f"{path.name}.pub").read_text(encoding="utf-8").strip()


def write_lab_config_files(
    directory: Path,
    nodes: Sequence[LabNode],
    host_keys: Sequence[str],
    *,
    controller_addresses: Mapping[str, str] = CONTROLLER_ADDRESSES,
    python_prefix: str = sys.prefix,
) -> None:
    """Write the hosts files, known_hosts, and the SSH and SAGE configurations into the lab's directory.

    ``host_keys`` has the public host key of each node in ``nodes``. ``controller_addresses`` maps this machine's host
    names to its addresses. ``python_prefix`` is the Python environment in which Ray is installed on the nodes.
    """
    host_key_by_node = {node.name: key_path for node, key_path in zip(nodes, host_keys, strict=True)}
    key_path, known_hosts_path = directory / "keys" / CLUSTER_USER, directory / "known_hosts"
    for name, text in {
        "hosts": render_hosts_file(nodes, controller_addresses),
        CONTROLLER_HOSTS_FILE_NAME: render_controller_hosts_file(nodes, controller_addresses),
        "known_hosts": render_known_hosts(nodes, host_key_by_node),
        "ssh_config": render_ssh_config(nodes, key_path, known_hosts_path),
        "config.yaml": render_sage_config(nodes, key_path, known_hosts_path, python_prefix),
    }.items():
        (directory / name).write_text(text, encoding="utf-8")


def render_hosts_file(nodes: Sequence[LabNode], controller_addresses: Mapping[str, str] = CONTROLLER_ADDRESSES) -> str:
    """Return the content of /etc/hosts for the nodes.

    A node's name resolves to its address in the cluster network. ``<name>-control`` resolves to its address in the
    control network.
    """
    lines = ["127.0.0.1 localhost", *(f"{address} {name}" for name, address in controller_addresses.items())]
    for node in nodes:
        lines += [f"{node.cluster_address} {node.name}", f"{node.control_address} {node.name}-control"]
    return "\n".join(lines) + "\n"


def render_controller_hosts_file(nodes: Sequence[LabNode], controller_addresses: Mapping[str, str]) -> str:
    """Return the content of /etc/hosts for processes on this machine that use the lab's network namespace.

    The file lists this machine's host name in addition to the nodes.
    """
    return (
        render_hosts_file(nodes, controller_addresses)
        + f"{controller_addresses['controller']} {socket.gethostname()}\n"
    )


def render_known_hosts(nodes: Sequence[LabNode], host_key_by_node: Mapping[str, str]) -> str:
    """Return the content of a known_hosts file that lists each node's key under all of its names and addresses."""
    lines = []
    for node in nodes:
        key_type, key = host_key_by_node[node.name].split()[:2]
        lines.append(f"{','.join(node.hosts)} {key_type} {key}\n")
    return "".join(lines)


def render_ssh_config(nodes: Sequence[LabNode], key_path: Path, known_hosts_path: Path) -> str:
    """Return an OpenSSH client configuration with a Host entry for each node's control address."""
    host_blocks = [_format_host_block(node.name, node.control_address, node.port) for node in nodes]
    return "\n".join([*host_blocks, _format_wildcard_host_block(CLUSTER_USER, key_path, known_hosts_path)])


def _format_host_block(name: str, address: str, port: int) -> str:
    port_line = f"    Port {port}\n" if port != SSH_PORT else ""
    return f"Host {name}\n    HostName {address}\n{port_line}"


def _format_wildcard_host_block(user: str, key_path: Path, known_hosts_path: Path) -> str:
    return (
        "Host *\n"
        f"    User {user}\n"
        f'    IdentityFile "{key_path}"\n'
        "    IdentitiesOnly yes\n"
        f'    UserKnownHostsFile "{known_hosts_path}"\n'
        "    GlobalKnownHostsFile none\n"
        "    StrictHostKeyChecking yes\n"
        "    PasswordAuthentication no\n"
        f"    ConnectTimeout {SSH_CONNECT_TIMEOUT_SECONDS}\n"
        "    LogLevel ERROR\n"
    )


def render_sage_config(
    nodes: Sequence[LabNode], key_path: Path, known_hosts_path: Path, python_prefix: str = sys.prefix
) -> str:
    """Return the lab's SAGE cluster configuration as YAML. Spare nodes are omitted."""
    program_paths = {"ray_command": f"{python_prefix}/bin/ray", "python_path": f"{python_prefix}/bin/python"}
    node_settings = {
        "temp_dir": RAY_TEMP_DIRECTORY,
        "num_cpus": 1,
        "object_store_memory": 80_000_000,
    }
    config = {
        "head": {
            "host": "head",
            "dashboard_host": "0.0.0.0",  # noqa: S104 - inside the isolated network
            **program_paths,
            **node_settings,
        },
        "worker": {**node_settings},
        "ssh": {
            "user": CLUSTER_USER,
            "key_path": str(key_path),
            "known_hosts": str(known_hosts_path),
            # The nodes are on this machine, so a healthy one answers at once.
            "connect_timeout": 3,
            "workers": [{"host": machine.name} for machine in nodes if machine.role == "worker"],
        },
        "remote": program_paths,
        "cluster": {
            # Nodes on one machine slow each other down when they start in parallel, and a slow Ray start times out.
            "start_concurrency": (os.cpu_count() or 1) + 1,
            # The network is isolated, the nodes may have a Ray without tokens, and tests run plain Ray clients there.
            "auth": False,
        },
    }

    return _dump_yaml(config)


def scale_timeouts(sage_config_path: Path, ssh_config_path: Path, slowdown: float) -> None:
    """Multiply the timeouts in the OpenSSH and SAGE configuration files by ``slowdown``."""
    scale_ssh_timeout(ssh_config_path, slowdown)
    from importlib.metadata import entry_points  # noqa: PLC0415 - only needed here

    for entry_point in entry_points(group=SLOWDOWN_ENTRY_POINT_GROUP):
        entry_point.load()(sage_config_path, slowdown)


def scale_ssh_timeout(ssh_config_path: Path, slowdown: float) -> None:
    """Set ConnectTimeout in an OpenSSH configuration file to the default timeout multiplied by ``slowdown``."""
    timeout_directive = f"ConnectTimeout {round(SSH_CONNECT_TIMEOUT_SECONDS * slowdown)}"
    ssh_config_path.write_text(
        re.sub(r"ConnectTimeout \d+", timeout_directive, ssh_config_path.read_text(encoding="utf-8")), encoding="utf-8"
    )


def write_static_lab_configs(directory: Path, inventory: Inventory, node_defaults: Mapping[str, str]) -> None:
    """Write the OpenSSH and SAGE configuration files for the inventory's machines into ``directory``."""
    key_path, known_hosts_path = Path(inventory.machines[0].key), Path(inventory.known_hosts)
    host_blocks = [
        _format_host_block(machine.name, machine.control_address or machine.host, machine.port)
        for machine in inventory.machines
    ]
    host_blocks.append(_format_wildcard_host_block(inventory.machines[0].user, key_path, known_hosts_path))
    (directory / "ssh_config").write_text("\n".join(host_blocks), encoding="utf-8")
    (directory / "config.yaml").write_text(
        render_sage_config_from_inventory(inventory, node_defaults), encoding="utf-8"
    )


def render_sage_config_from_inventory(inventory: Inventory, node_defaults: Mapping[str, str]) -> str:
    """Return the SAGE cluster configuration for the inventory's machines as YAML. Spare nodes are omitted."""
    head = inventory.machines[0]
    workers = [machine for machine in inventory.machines if machine.role == "worker"]
    setting_names = ("temp_dir", "log_dir", "num_cpus", "object_store_memory")
    node_settings = {
        **node_defaults,
        **{key: value for key in setting_names if (value := getattr(inventory, key)) is not None},
    }
    # Spares can join as workers, so use a spare's Ray and Python paths if there is no worker.
    worker_for_program_paths = (
        workers or [machine for machine in inventory.machines if machine.role == "spare"] or [head]
    )[0]
    return _dump_yaml(
        {
            "head": {
                "host": head.host,
                "ssh_port": head.port,
                "ray_command": head.ray,
                "python_path": head.python,
                # Anyone who reaches the dashboard can run code, and this network is not isolated. The dashboard
                # therefore listens on loopback, and the lab reaches it through an SSH tunnel.
                "dashboard_host": LOOPBACK_ADDRESS,
                **node_settings,
            },
            "worker": node_settings,
            "ssh": {
                "user": head.user,
                "key_path": head.key,
                "known_hosts": inventory.known_hosts,
                "workers": [{"host": machine.host, "port": machine.port} for machine in workers],
            },
            "remote": {"ray_command": worker_for_program_paths.ray, "python_path": worker_for_program_paths.python},
        }
    )


def _dump_yaml(config: Mapping[str, object]) -> str:
    import yaml  # noqa: PLC0415 - only needed here

    class NoAliasDumper(yaml.SafeDumper):
        def ignore_aliases(self, data: object) -> bool:  # noqa: ARG002 - the name is PyYAML's
            return True

    return yaml.dump({**config, **FORMAT_VERSION_ENTRY}, Dumper=NoAliasDumper, sort_keys=False)
