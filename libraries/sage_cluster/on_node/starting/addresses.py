"""Chooses the address that Ray uses on this node, and checks a worker's route to the head."""

from __future__ import annotations

import errno
import os
import select
import socket
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.starting.ray_arguments import get_port_option
from sage_cluster.on_node.system import ports

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import StartSpec

SELF_CONNECT_TIMEOUT_SECONDS = 1.0
GCS_POLL_TIMEOUT_SECONDS = 1.0


def choose_node_address(spec: StartSpec) -> str:
    """Return the IP address at which other nodes can reach this node.

    Raises StartError if ``bind_host`` is not an address of this machine, or if there is no route to the head.
    """
    address = _choose_head_address(spec) if spec["role"] == "head" else _choose_worker_address(spec)
    if spec["bind_host"] and not is_routed_to_this_machine(spec, address):
        raise StartError(
            f"{spec['role']}.bind_host '{spec['bind_host']}' is {address}, which is not an address of this machine; "
            "set it to one that 'ip -br address' shows there, or remove it"
        )
    return address


def get_address_warnings(spec: StartSpec, address: str) -> list[str]:
    """Return a warning if the head's host name resolves to an IP other than ``address``, which Ray uses."""
    host_address = (
        _resolve_routable_address(spec["head_host"]) if spec["role"] == "head" and not spec["bind_host"] else ""
    )
    if host_address in ("", address):
        return []
    return [
        f"head.host is {host_address} here, which is not an address of this machine (a stale /etc/hosts, NAT or a port "
        f"forward), so Ray uses {address}; set head.bind_host to choose the address"
    ]


def check_route_to_head(spec: StartSpec) -> None:
    """Raise StartError if this worker cannot connect to the head's GCS or to the head's raylet."""
    gcs_address = ports.join_host_port(spec["head_host"], spec["head_port"])
    if connection_error := ports.get_connection_error(
        spec["head_host"], spec["head_port"], ports.CONNECT_TIMEOUT_SECONDS
    ):
        raise _make_unreachable_error(gcs_address, connection_error)
    head_raylet = spec["head_raylet"]
    connection_error = (
        ports.diagnose_raylet_connection(head_raylet, _find_source_address_to_head(spec)) if head_raylet else ""
    )
    if connection_error:
        raise StartError(connection_error)


def has_head_gcs_ended(spec: StartSpec) -> bool:
    """Return whether the head refuses connections to its GCS. Silence does not count, because the link may be slow."""
    error = ports.get_connection_error(spec["head_host"], spec["head_port"], GCS_POLL_TIMEOUT_SECONDS)
    return error == os.strerror(errno.ECONNREFUSED)


def check_route_before_head_start(spec: StartSpec) -> None:
    """Raise StartError if this worker has no network route to the head. Use this before Ray is started on the head.

    A refused connection counts as success, because it proves that there is a route.
    """
    gcs_address = ports.join_host_port(spec["head_host"], spec["head_port"])
    if spec["head_network"] != get_network_namespace_id() and is_local_address(spec["head_host"]):
        raise _make_unreachable_error(
            gcs_address, "this node has that address itself, as with a container bridge or the loopback"
        )
    connection_error = ports.get_connection_error(spec["head_host"], spec["head_port"], ports.CONNECT_TIMEOUT_SECONDS)
    if connection_error not in ("", os.strerror(errno.ECONNREFUSED)):
        raise _make_unreachable_error(gcs_address, connection_error)


def get_network_namespace_id() -> str:
    """Return an id for this machine's network namespace, or "" if it cannot be read.

    Two nodes with the same id share their network interfaces.
    """
    with suppress(OSError), open("/proc/sys/kernel/random/boot_id") as boot_id_file:
        return f"{boot_id_file.read().strip()} {os.readlink('/proc/self/ns/net')}"
    return ""


def is_local_address(address: str) -> bool:
    """Return whether a network interface of this machine has the given IP address. No packet is sent."""
    with suppress(OSError), socket.socket(_get_address_family(address), socket.SOCK_DGRAM) as udp_socket:
        udp_socket.bind((address, 0))
        udp_socket.connect((address, 9))  # If ip_nonlocal_bind is set, bind() accepts any address.
        return True
    return False


def is_routed_to_this_machine(spec: StartSpec, address: str) -> bool:
    """Return whether connections to ``address`` arrive at this machine, either directly or through NAT."""
    if is_local_address(address):
        return True
    port = get_port_option(spec["ray_args"], "--node-manager-port")  # NAT may forward only fixed ports
    try:
        with socket.create_server(("", port), family=_get_address_family(address)) as server:
            connection_error = ports.get_connection_error(
                address, server.getsockname()[1], SELF_CONNECT_TIMEOUT_SECONDS
            )
            return not connection_error and bool(select.select([server], [], [], SELF_CONNECT_TIMEOUT_SECONDS)[0])
    except (OSError, OverflowError):  # before a restart, the running raylet has that port
        return any(process.address == address for process in find_session_processes(spec["temp_dir"]))


def _get_address_family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _resolve_routable_address(host: str) -> str:
    """Resolve a host name to an IP address that other machines can connect to.

    Returns "" if the name does not resolve, or if it resolves to a local-only address such as 127.0.1.1.
    """
    with suppress(OSError):
        if ports.is_routable(address := ports.resolve_host(host)):
            return address
    return ""


def _choose_head_address(spec: StartSpec) -> str:
    """Choose the IP address that Ray uses on the head.

    The address of the configured host name is preferred. The next choices are the address that the SSH connection
    arrived at, and then the source address of an outgoing route. The loopback address is the last resort.
    """
    host_address = _resolve_routable_address(spec["bind_host"] or spec["head_host"])
    if host_address and (spec["bind_host"] or is_routed_to_this_machine(spec, host_address)):
        return host_address
    ssh_address = spec["ssh_address"]
    if ssh_address != host_address and ports.is_routable(ssh_address) and is_routed_to_this_machine(spec, ssh_address):
        return ssh_address
    for peer in (*spec["peers"], ports.DEFAULT_ROUTE_PROBE_ADDRESS):
        with suppress(OSError):
            if ports.is_routable(address := ports.get_source_address(ports.resolve_host(peer), spec["head_port"])):
                return address
    return "127.0.0.1" if ports.is_routable(ssh_address) else ssh_address


def _choose_worker_address(spec: StartSpec) -> str:
    source_address = _find_source_address_to_head(spec)
    try:
        address = ports.resolve_host(spec["bind_host"]) if spec["bind_host"] else source_address
    except OSError as error:
        raise StartError(f"worker.bind_host '{spec['bind_host']}' does not resolve on this node: {error}") from error
    return address if ports.is_routable(address) or not ports.is_routable(spec["head_host"]) else source_address


def _find_source_address_to_head(spec: StartSpec) -> str:
    try:
        return ports.get_source_address(ports.resolve_host(spec["head_host"]), spec["head_port"])
    except OSError as error:
        raise StartError(f"there is no route from this node to the head {spec['head_host']}: {error}") from error


def _make_unreachable_error(head_gcs_address: str, connection_error: str) -> StartError:
    return StartError(
        f"the head's GCS at {head_gcs_address} does not answer from this node: "
        f"{connection_error}; set head.bind_host to an address of the head that the workers reach and restart, "
        "or let the "
        "head's firewall accept all TCP from them"
    )
