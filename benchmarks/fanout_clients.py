"""Runs a command on many hosts with SshPool, asyncssh or parallel-ssh. Each is used as its documentation recommends."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import asyncssh
from pssh.clients import ParallelSSHClient  # type: ignore[import-untyped]

from sage_cluster import SageError
from sage_cluster.config.schema import SshConfig
from sage_cluster.ssh.pool import SshPool, map_in_parallel
from sage_cluster.ssh.target import Target

CONCURRENCY = 50
REMOTE_COMMAND = "true"
COMMAND_WITH_TIMEOUT = f"timeout --kill-after=2 60 {REMOTE_COMMAND}"
"""The command that asyncssh and parallel-ssh run.

SshPool wraps every command in `timeout`, which costs an extra process. For fairness, the other clients do the same.
"""


@dataclass
class Timing:
    """The wall time and this process's CPU time of a timed block, in seconds."""

    wall_seconds: float = 0.0
    cpu_seconds: float = 0.0


@contextmanager
def measure_time() -> Iterator[Timing]:
    """Measure the wall time and CPU time of a ``with`` block."""
    timing = Timing()
    wall_start, cpu_start = time.monotonic(), time.process_time()
    yield timing
    timing.wall_seconds, timing.cpu_seconds = time.monotonic() - wall_start, time.process_time() - cpu_start


ClientRunner = Callable[[SshConfig, list[str], bool], tuple[Timing, list[int | None]]]
"""A function that runs `true` on each host, and returns the timing and the exit statuses.

If its last argument is true, the connections are opened before the timing starts.
"""


def run_with_ssh_pool(
    ssh_config: SshConfig, hosts: list[str], reuse_connections: bool
) -> tuple[Timing, list[int | None]]:
    """Run `true` on each host with sage-cluster's SshPool.

    Each item of ``hosts`` gets its own pool. A shared pool would open only one connection to a host that is listed
    several times.
    """
    pool_target_pairs = [(SshPool(lambda: ssh_config), Target(host)) for host in hosts]

    def run(connection: tuple[SshPool, Target]) -> int:
        pool, target = connection
        try:
            return pool.run(target, [REMOTE_COMMAND]).returncode
        finally:
            if not reuse_connections:
                pool.close()

    if reuse_connections:
        map_in_parallel(pool_target_pairs, run, CONCURRENCY)
    with measure_time() as timing:
        results = map_in_parallel(pool_target_pairs, run, CONCURRENCY)
    for pool, _ in pool_target_pairs:
        pool.close()
    for _, exit_code_or_error in results:
        if isinstance(exit_code_or_error, SageError):
            raise exit_code_or_error
    return timing, [
        exit_code_or_error for _, exit_code_or_error in results if not isinstance(exit_code_or_error, SageError)
    ]


def run_with_asyncssh(
    ssh_config: SshConfig, hosts: list[str], reuse_connections: bool
) -> tuple[Timing, list[int | None]]:
    """Run `true` on each host with asyncssh, with limited concurrency and with host key checking."""
    return asyncio.run(_run_asyncssh(ssh_config, hosts, reuse_connections))


async def _run_asyncssh(
    ssh_config: SshConfig, hosts: list[str], reuse_connections: bool
) -> tuple[Timing, list[int | None]]:
    semaphore = asyncio.Semaphore(CONCURRENCY)

    async def connect(host: str) -> asyncssh.SSHClientConnection:
        return await asyncssh.connect(
            host,
            username=ssh_config.user,
            client_keys=[ssh_config.key_path],
            known_hosts=ssh_config.known_hosts,
            agent_path=None,
            config=None,
        )

    async def connect_and_run(host: str) -> int | None:
        async with semaphore:
            connection = await connect(host)
            async with connection:
                result = await connection.run(COMMAND_WITH_TIMEOUT)
            return result.exit_status

    async def run_on_open_connection(connection: asyncssh.SSHClientConnection) -> int | None:
        async with semaphore:
            return (await connection.run(COMMAND_WITH_TIMEOUT)).exit_status

    if not reuse_connections:
        with measure_time() as timing:
            exit_codes = await asyncio.gather(*(connect_and_run(host) for host in hosts))
        return timing, list(exit_codes)
    connections = await asyncio.gather(*(connect(host) for host in hosts))
    await asyncio.gather(*(run_on_open_connection(connection) for connection in connections))
    with measure_time() as timing:
        exit_codes = await asyncio.gather(*(run_on_open_connection(connection) for connection in connections))
    for connection in connections:
        connection.close()
    return timing, list(exit_codes)


def run_with_parallel_ssh(
    ssh_config: SshConfig, hosts: list[str], reuse_connections: bool
) -> tuple[Timing, list[int | None]]:
    """Run `true` on each host with parallel-ssh (libssh2).

    This client does not check host keys. The time to close its connections is not measured.
    """
    client = ParallelSSHClient(
        hosts,
        user=ssh_config.user,
        pkey=ssh_config.key_path,
        pool_size=CONCURRENCY,
        allow_agent=False,
        identity_auth=False,
    )
    if reuse_connections:
        client.join(client.run_command(COMMAND_WITH_TIMEOUT))
    with measure_time() as timing:
        output = client.run_command(COMMAND_WITH_TIMEOUT)
        client.join(output)
    return timing, [host.exit_code for host in output]


CLIENT_RUNNERS: dict[str, ClientRunner] = {
    "ours": run_with_ssh_pool,
    "asyncssh": run_with_asyncssh,
    "parallel-ssh": run_with_parallel_ssh,
}
