"""The SSH servers of the simulated nodes, all in one process: `python -m benchmarks.simulation.server`."""

from __future__ import annotations

import asyncio
import json
import shlex
import socket
import sys
from pathlib import Path
from typing import Any

import asyncssh

from benchmarks.simulation.answers import SimulatedCluster
from sage_cli.node_call import loader, server
from sage_cli.node_call.packer import LOADER

SSH_USER = "sage"
MAX_CONCURRENT_LOGINS = 100


def make_loopback_addresses(count: int) -> list[str]:
    """Return ``count`` loopback addresses, starting at 127.77.0.1."""
    return [f"127.77.{number // 250}.{number % 250 + 1}" for number in range(count)]


async def serve(directory: Path, node_count: int) -> None:
    """Simulate ``node_count`` nodes until standard input closes.

    Write the client's private key to ``directory/key`` and the host keys to ``directory/known_hosts``. Then print the
    SSH port.
    """
    client_key, host_key = (asyncssh.generate_private_key("ssh-ed25519") for _ in range(2))
    client_key.write_private_key(str(directory / "key"))
    (directory / "key").chmod(0o600)
    authorized_keys = asyncssh.import_authorized_keys(client_key.export_public_key().decode())
    cluster = SimulatedCluster()

    async def handle_session(process: asyncssh.SSHServerProcess[bytes]) -> None:
        try:
            await _handle_command(cluster, process)
        except (asyncssh.Error, BrokenPipeError):
            process.close()  # the client has disconnected

    port = _find_free_port()
    # asyncssh 2.25 counts unfinished logins over all listeners; real nodes each have a limit of their own.
    (directory / "sshd_config").write_text(f"MaxStartups {node_count + MAX_CONCURRENT_LOGINS}\n", encoding="utf-8")
    options = asyncssh.SSHServerConnectionOptions(
        config=[directory / "sshd_config"],
        server_host_keys=[host_key],
        authorized_client_keys=authorized_keys,
        process_factory=handle_session,
        encoding=None,
        compression_algs=None,
        line_editor=False,
    )
    listeners = [
        await asyncssh.listen(address, port, options=options, backlog=MAX_CONCURRENT_LOGINS)
        for address in make_loopback_addresses(node_count)
    ]
    public_host_key = host_key.export_public_key().decode().strip()
    known_hosts_lines = [f"[{address}]:{port} {public_host_key}\n" for address in make_loopback_addresses(node_count)]
    (directory / "known_hosts").write_text("".join(known_hosts_lines), encoding="utf-8")
    print(port, flush=True)
    await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
    for listener in listeners:
        listener.close()


def _find_free_port() -> int:
    """Return a free port number on which all simulated nodes can listen, each at its own address.

    Binding each node to port 0 would give the nodes different ports.
    """
    with socket.create_server((make_loopback_addresses(1)[0], 0)) as probe_socket:
        return int(probe_socket.getsockname()[1])


async def _handle_command(cluster: SimulatedCluster, process: asyncssh.SSHServerProcess[bytes]) -> None:
    """Send a simulated reply to an SSH command, without executing the command."""
    *_, prompt, prefix = shlex.split((process.command or "").rpartition(shlex.quote(LOADER))[2])
    process.stdout.write(f"{prompt}{loader.BYTECODE_TAG}\n".encode())
    address = str(process.get_extra_info("sockname")[0])
    accepted: dict[int, Any] = {}

    def send(number: int, kind: str, text: str = "") -> None:
        process.stdout.write(f"{prefix}{server.MESSAGE_MARK}{number} {kind} {text}\n".encode())

    while message := await _read_message(process):
        if "input" in message:
            request = accepted.pop(number := message["number"])
            reply = cluster.build_reply(address, request["call"][-1][1], request["argument"])
            send(number, server.OUTPUT, f"{prefix}{json.dumps(reply)}")
            send(number, server.ENDED, json.dumps([0, "", False]))
        elif "number" in message:
            accepted[message["number"]] = message
            send(message["number"], server.ACCEPTED)
        elif message["call"][-1][1] == "watch":
            await _send_heartbeats(cluster, process, address, message["argument"])
    process.exit(0)


async def _read_message(process: asyncssh.SSHServerProcess[bytes]) -> Any:  # noqa: ANN401 - JSON
    """Return the client's next message, or None if the client has left."""
    try:
        header = await process.stdin.readuntil(b" ")
        return json.loads(await process.stdin.readexactly(int(header.rpartition(b":")[2])))
    except asyncio.IncompleteReadError:
        return None


async def _send_heartbeats(
    cluster: SimulatedCluster, process: asyncssh.SSHServerProcess[bytes], address: str, spec: dict[str, Any]
) -> None:
    def send(message: dict[str, object]) -> None:
        process.stdout.write(f"{spec['message_frame']}{json.dumps(message)}\n".encode())

    unregister_callback = cluster.add_raylet_exit_callback(address, lambda: send({"ended": "raylet", "pid": 1}))
    try:
        stdin_eof_future = asyncio.ensure_future(process.stdin.read())
        while not stdin_eof_future.done():
            send({"heartbeat": cluster.build_heartbeat(address, spec)})
            await asyncio.wait([stdin_eof_future], timeout=spec["heartbeat_interval"])
        await stdin_eof_future
    finally:
        unregister_callback()


if __name__ == "__main__":
    asyncio.run(serve(Path(sys.argv[1]), int(sys.argv[2])))
