"""Keeps a raylet on a slow or busy node from aborting because its agents start late.

Since Ray 2.54 a raylet waits 15 s, a limit that no setting changes, for a file with each port of its agents that it
was not given. Three of the four ports can be given to `ray start`. The fourth never reaches the raylet, so its file is
written here ahead of the agent, which replaces it once it listens.
"""

from __future__ import annotations

import os
import re
import zlib
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING

from sage_cluster.on_node.ports import listening_ports, port_owner
from sage_cluster.on_node.ray_arguments import (
    AGENT_PORT,
    AGENTS_OTHER_PORTS,
    ALL_PORTS,
    RAY_PORTS,
    WORKER_PORT_LIST,
    WORKER_PORTS,
    argument,
    given_port,
)
from sage_cluster.on_node.versions import minor_release

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from sage_cluster.on_node.protocol import NodeSpec
    from sage_cluster.on_node.sessions import Process

FIRST_AFFECTED_RAY, LAST_AFFECTED_RAY = (2, 54), (2, 61)
"""The releases with which this was tested. The files are Ray's internals, so any other gets a plain `ray start`."""
CANDIDATES = range(20000, 32768)
"""Above the ports of Ray's workers, and below those that Linux by default gives to outgoing connections."""
LISTEN_FILE, RUNTIME_ENV_FILE = "dashboard_agent_listen_port", "runtime_env_agent_port"


def is_affected(ray_version: str) -> bool:
    """Whether this release's raylet waits for port files of the known format. False for an unknown release."""
    return FIRST_AFFECTED_RAY <= minor_release(ray_version) <= LAST_AFFECTED_RAY


def with_fixed_ports(spec: NodeSpec, arguments: Sequence[str], ending: Collection[int] = ()) -> list[str]:
    """The arguments of `ray start`, plus a free port for each agent port that Ray would otherwise choose.

    A node gets the same ports at each start while they are free. The arguments stay as they are if too few are free.
    Ports of the processes that are ``ending`` count as free.
    """
    options = (AGENT_PORT, *AGENTS_OTHER_PORTS)
    unset = [option for option in options if not given_port(arguments, option, RAY_PORTS.get(option, 0))]
    ports = list(islice(_free_ports(spec, arguments, ending), len(unset)))
    if len(ports) < len(unset):
        return list(arguments)
    kept = [
        text for text, before in zip(arguments, ["", *arguments]) if {text.partition("=")[0], before}.isdisjoint(unset)
    ]
    return [*kept, *(f"{option}={port}" for option, port in zip(unset, ports))]


def announce_listen_port(temp_dir: str, raylet: Process, arguments: Sequence[str]) -> None:
    """Write the file that the raylet waits for, unless the agent was faster."""
    port = given_port(arguments, AGENT_PORT, RAY_PORTS[AGENT_PORT])
    path = _port_file(temp_dir, raylet, LISTEN_FILE)
    draft = f"{path}.draft"
    if not port or os.path.exists(path):
        return
    with suppress(OSError):  # then the raylet waits for its agent, as after a plain start
        with open(draft, "w") as file:
            file.write(str(port))
        os.utime(draft, (0, 0))  # tells it from the agent's own
        try:
            os.link(draft, path)
        finally:
            os.unlink(draft)


def agents_are_ready(temp_dir: str, raylet: Process) -> bool:
    """Whether both agents have written their own port files, which is what a plain `ray start` waits for."""
    try:
        return all(os.stat(_port_file(temp_dir, raylet, name)).st_mtime for name in (LISTEN_FILE, RUNTIME_ENV_FILE))
    except FileNotFoundError:
        return False


def _port_file(temp_dir: str, raylet: Process, name: str) -> str:
    return f"{temp_dir}/{raylet.session}/{name}_{raylet.node_id}"


def _free_ports(spec: NodeSpec, arguments: Sequence[str], ending: Collection[int]) -> Iterator[int]:
    """Yield free, unreserved ports, starting at an offset that differs between nodes."""
    lowest, highest = (given_port(arguments, option, default) for option, default in WORKER_PORTS.items())
    reserved = {spec["head_port"], spec["dashboard_port"], spec["ray_client_server_port"]}
    reserved |= {given_port(arguments, option) for option in ALL_PORTS}
    reserved |= {int(port) for port in re.findall(r"\d+", argument(arguments, WORKER_PORT_LIST) or "")}
    freed = listening_ports(set(ending)) if ending else {}
    first = zlib.crc32(f"{spec['name']} {spec['temp_dir']}".encode()) % len(CANDIDATES)
    for port in (*CANDIDATES[first:], *CANDIDATES[:first]):
        if port not in reserved and not lowest <= port <= highest and (port in freed or not port_owner(port)):
            yield port
