"""Keywords that test the cluster manager's SSH connections and their errors."""

from __future__ import annotations

import hashlib
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import timedelta
from enum import Enum
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Literal

import paramiko
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from robot.api import logger
from robot.api.deco import keyword

from sage_cluster import errors
from sage_cluster.errors import SageError, SshError
from sage_cluster.ssh.key_file import decrypt_key_file
from sage_cluster.ssh.pool import SshPool, map_in_parallel
from sage_cluster.ssh.target import Target
from sage_harness.managers.choice import require_own_managers
from sage_harness.vocabulary.node_name import Host, NodeName, require_at_least_one_node
from sage_harness.waiting import scale_seconds, wait_for_value
from sage_lab import Capability
from sage_results.recording.verdict import DeadlineError
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG, make_fault_tags

DEFAULT_COMMAND_TIMEOUT = timedelta(seconds=10)
KILL_SSH_SESSION_SCRIPT = """
echo ran >> "$0"
up=$$
until case "$(cat /proc/"$up"/comm)" in sshd*) true ;; *) false ;; esac; do
    up=$(ps -o ppid= -p "$up" | tr -d " ")
done
kill -9 "$up"
sleep 2
"""
"""A script that appends a line to a file, then kills only the sshd process of its own connection."""
TEST_KEY_PASSPHRASE = "correct horse"  # noqa: S105 - protects only a temporary copy of a key
WRONG_KEYS_IN_AGENT_COUNT = 7
"""The number of wrong keys to load into the SSH agent. It exceeds MaxAuthTries; see sshd_config(5)."""
SSH_CONFIG_TEMPLATE = """\
Host *
  User {user}
  IdentityFile {directory}/key
  UserKnownHostsFile {directory}/hosts_of_mine
Host behind
  HostName localhost
  HostKeyAlias {node}
  ProxyJump {node}
"""
"""A template for ~/.ssh/config that uses a node as the jump host to reach ``localhost`` on that same node."""


class SshProblem(Enum):
    """The ways in which an SSH connection can fail."""

    UNKNOWN_HOST = errors.UnknownHostError
    REFUSED = errors.ConnectionRefusedByHostError
    NO_ANSWER = errors.ConnectTimeoutError
    WRONG_KEY = errors.AuthenticationError
    UNKNOWN_HOST_KEY = errors.HostKeyUnknownError
    CHANGED_HOST_KEY = errors.HostKeyChangedError
    COMMAND_TOO_SLOW = errors.CommandTimeoutError
    BROKEN = errors.ConnectionLostError


class ConnectionKeywords(Component):
    """SSH connections.

    These keywords test the cluster manager's SSH client. They use the lab's SSH settings unless an argument overrides
    them.
    """

    @keyword(tags=[CHECK_TAG])
    def connecting_should_fail(
        self,
        problem: SshProblem,
        host: Host,
        port: int = 22,
        user: str | None = None,
        key: str | None = None,
        known_hosts: str | None = None,
        host_keys: str = "strict",
    ) -> None:
        """Expects an SSH login to fail with ``problem``. Fails unless the error names the host and suggests a fix.

        ``problem`` is unknown host, refused, no answer, wrong key, unknown host key or changed host key.

        | Connecting Should Fail | refused | head | port=2222 |
        """
        target = Target(host, port, user=user, key_path=key)  # these take precedence over the settings of all nodes
        ssh_options = {"known_hosts": known_hosts, "connect_timeout": scale_seconds(3), "host_keys": host_keys}
        overrides = {name: value for name, value in ssh_options.items() if value is not None}
        with self._open_ssh_pool(overrides) as pool, _expect_ssh_error(f"logging in to {host}:{port}", problem, host):
            pool.run(target, ["true"], timeout=scale_seconds(10))

    @keyword(tags=[CHECK_TAG])
    def remote_command_should_exit_with(
        self,
        node: NodeName,
        command: str,
        status: int = 0,
        output: str = "",
        timeout: timedelta = DEFAULT_COMMAND_TIMEOUT,
    ) -> None:
        """Runs a shell command over SSH. Fails unless it exits with ``status`` and prints exactly ``output``.

        Leading and trailing whitespace of the output is ignored.

        | Remote Command Should Exit With | worker-1 | hostname | 0 | worker-1 |
        """
        with self._open_ssh_pool({}) as pool:
            result = pool.run(Target(node), ["sh", "-c", command], timeout=scale_seconds(timeout))
        if (result.returncode, result.stdout.strip()) != (status, output):
            raise AssertionError(
                f"'{command}' gave status {result.returncode} and '{result.stdout.strip()}', "
                f"should be {status} and '{output}'"
            )

    @keyword(tags=[CHECK_TAG])
    def slow_command_should_time_out(self, node: NodeName, deadline: timedelta, command: str = "exec") -> None:
        """Runs an hour-long ``sleep`` over SSH, and expects it to time out after ``deadline``.

        Fails if the timeout is more than three seconds late, or if the ``sleep`` keeps running on the node. ``command``
        is shell text to put before the ``sleep``, such as ``trap '' TERM;``.

        | Slow Command Should Time Out | worker-1 | 2 s |
        """
        unique_sleep_argument = f"3600.{time.monotonic_ns() % 1_000_000}"
        timeout_seconds = deadline.total_seconds()
        start_time = time.monotonic()
        with (
            self._open_ssh_pool({}) as pool,
            _expect_ssh_error("a command of an hour", SshProblem.COMMAND_TOO_SLOW, node),
        ):
            pool.run(Target(node), ["sh", "-c", f"{command} sleep {unique_sleep_argument}"], timeout=timeout_seconds)
        elapsed = time.monotonic() - start_time
        if elapsed > timeout_seconds + scale_seconds(3):
            raise DeadlineError(f"the deadline of {timeout_seconds:g} s took {elapsed:.1f} s")
        leftover_processes = self.context.lab.run(
            node, ["sh", "-c", f"ps -eo args= | grep -Fx 'sleep {unique_sleep_argument}' || true"]
        ).stdout
        if leftover_processes.strip():
            raise AssertionError(f"the process left on {node} was '{leftover_processes.strip()}', should be none")

    @keyword(tags=[CHECK_TAG])
    def command_should_not_rerun_after_a_disconnect(self, node: NodeName) -> None:
        """Drops the SSH connection while a command is running.

        Fails unless the SSH client reports the lost connection and the command ran exactly once.

        | Command Should Not Rerun After A Disconnect | worker-1 |
        """
        execution_log_path = f"/var/tmp/ran-{time.monotonic_ns()}"
        with (
            self._open_ssh_pool({}) as pool,
            _expect_ssh_error("a command that breaks its connection", SshProblem.BROKEN, node),
        ):
            pool.run(Target(node), ["sh", "-c", KILL_SSH_SESSION_SCRIPT, execution_log_path], timeout=scale_seconds(10))
        execution_log_lines = self.shell_on(node, f"cat {execution_log_path}; rm {execution_log_path}").split()
        if execution_log_lines != ["ran"]:
            raise AssertionError(f"the command ran {len(execution_log_lines)} times, should be once")

    @keyword(tags=[CHECK_TAG])
    def large_ssh_output_should_arrive_intact(self, node: NodeName, megabytes: int) -> None:
        """Prints ``megabytes`` MiB to both standard output and standard error over SSH. Fails if any byte differs.

        | Large Ssh Output Should Arrive Intact | worker-1 | 4 |
        """
        program = (
            "import os, sys; n = int(sys.argv[1]); block = bytes(range(65, 91)) * 40330\n"
            "for _ in range(n):\n  os.write(1, block[:1048576]) ; os.write(2, block[:1048576])"
        )
        python = self.context.cluster.config.get("head.python_path")
        with self._open_ssh_pool({}) as pool:
            argv = [python, "-c", program, str(megabytes)]
            # Read slowly, so that much output is still unread when the command exits.
            result = pool.run(Target(node), argv, timeout=scale_seconds(60), on_output=lambda _: time.sleep(0.01))
        expected = (bytes(range(65, 91)) * 40330)[:1048576] * megabytes
        for name, text in (("standard output", result.stdout), ("standard error", result.stderr)):
            actual = text.encode()
            if hashlib.sha256(actual).digest() != hashlib.sha256(expected).digest():
                raise AssertionError(
                    f"{name} had {len(actual)} bytes, should be {len(expected)} with identical content"
                )

    @keyword(tags=[CHECK_TAG])
    def commands_should_run_in_parallel(self, count: int, within: timedelta, *nodes: NodeName, port: int = 22) -> None:
        """Runs ``count`` one-second SSH commands in parallel, spread over the nodes.

        Fails on an SSH error, or if together they take longer than ``within``.

        | Commands Should Run In Parallel | 16 | 8 s | worker-1 | worker-2 |
        """
        require_at_least_one_node(nodes)
        targets = [Target(nodes[number % len(nodes)], port) for number in range(count)]
        with self._open_ssh_pool({}) as pool:
            start_time = time.monotonic()
            results = map_in_parallel(
                targets, lambda target: pool.run(target, ["sleep", "1"], timeout=scale_seconds(30)), count
            )
            elapsed = time.monotonic() - start_time
        failures = [f"{target}: {result}" for target, result in results if isinstance(result, SageError)]
        limit_seconds = scale_seconds(within)
        if failures or elapsed > limit_seconds:
            raise DeadlineError(
                f"{count} commands took {elapsed:.1f} s, should be {limit_seconds:g} s; failed: {failures}"
            )
        logger.info(f"{count} one-second commands took {elapsed:.1f} s")

    @keyword(tags=[CHECK_TAG])
    def login_to_a_busy_ssh_server_should_succeed(self, node: NodeName, port: int) -> None:
        """Occupies the only login slot of an SSH server briefly. Fails unless a second client retries and gets in.

        First start a server on ``port`` with ``MaxStartups=1`` and the log file ``/run/PORT.log``.

        | Login To A Busy Ssh Server Should Succeed | worker-1 | 2222 |
        """
        address = self.context.lab.node(node).cluster_address, port
        # OpenSSH 10 spells it Maxstartups.
        refusal_polling_script = f"until grep -qi MaxStartups /run/{port}.log; do sleep 0.1; done"
        with (
            self._open_ssh_pool({}) as pool,
            socket.create_connection(address, scale_seconds(5)) as first_client_socket,
            ThreadPoolExecutor() as executor,
        ):
            first_client_socket.recv(1)  # from now on the server refuses other clients
            refusal_future = executor.submit(self.shell_on, node, refusal_polling_script)
            refusal_future.add_done_callback(lambda _: first_client_socket.close())
            pool.run(Target(node, port), ["true"], timeout=scale_seconds(10))
            refusal_future.result()

    @keyword(tags=make_fault_tags("power cut"))
    def connection_should_survive_a_power_cycle(self, node: NodeName) -> None:
        """Powers the node off and on. Fails unless the same SSH connection pool reaches it again.

        Skips the test if the lab cannot switch power.

        | Connection Should Survive A Power Cycle | worker-2 |
        """
        self.skip_unless_supported(Capability.POWER)
        with self._open_ssh_pool({}) as pool:
            pool.run(Target(node), ["true"], timeout=scale_seconds(10))
            self.context.lab.node(node).power_off()
            self.context.lab.node(node).power_on()
            result = pool.run(Target(node), ["hostname"], timeout=scale_seconds(10))
        if result.stdout.strip() != node:
            raise AssertionError(f"the host name was '{result.stdout.strip()}', should be '{node}'")

    @keyword(tags=[CHECK_TAG])
    def new_host_key_should_be_accepted_and_kept(self, node: NodeName, known_hosts: Path) -> None:
        """Checks that a login with ``host_keys: accept-new`` saves the node's host key for later logins.

        Logs in with that setting and then without it. Fails if either login fails. Beforehand, the file ``known_hosts``
        is overwritten with a comment that has no trailing newline. This checks that the key is saved on a new line and
        not appended to the comment.

        | New Host Key Should Be Accepted And Kept | worker-1 | ${OUTPUT DIR}/known_hosts |
        """
        known_hosts.write_text("# the hosts of this lab")
        with self._open_ssh_pool({"known_hosts": str(known_hosts), "host_keys": "accept-new"}) as pool:
            pool.run(Target(node), ["true"], timeout=scale_seconds(10))
        with self._open_ssh_pool({"known_hosts": str(known_hosts)}) as pool:
            pool.run(Target(node), ["true"], timeout=scale_seconds(10))

    @keyword(tags=[CHECK_TAG])
    def remote_command_result_should_be(
        self,
        node: Host,
        command: str,
        answer: Literal["yes", "no"],
        within: timedelta = DEFAULT_COMMAND_TIMEOUT,
        port: int = 22,
    ) -> None:
        """Runs a command with the worker manager's ``execute_remote_command``. Fails unless the result is ``answer``.

        The result is ``yes`` if the command succeeds in time, and ``no`` otherwise. ``within`` is the time limit.

        | Remote Command Result Should Be | worker-1 | true | yes |
        """
        timeout = scale_seconds(within)
        has_succeeded = self.context.cluster.workers.execute_remote_command(node, port, command, timeout=timeout)
        if has_succeeded is not (answer == "yes"):
            raise AssertionError(
                f"'{command}' on {node} answered {'yes' if has_succeeded else 'no'}, should be {answer}"
            )

    @keyword
    def create_ssh_key(self, path: Path) -> None:
        """Writes a new private SSH key, which no node accepts, to ``path``. Fails if the file cannot be written.

        | Create Ssh Key | ${OUTPUT DIR}/wrong_key |
        """
        path.unlink(missing_ok=True)
        key = Ed25519PrivateKey.generate()
        text = key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
        path.touch(mode=0o600)
        path.write_bytes(text)

    @keyword
    def create_a_known_hosts_file_with_swapped_keys(self, one: NodeName, other: NodeName) -> Path:
        """Writes a known hosts file in which two nodes have each other's host keys, and returns its path.

        Fails if no lab is up.

        | ${file}= | Create A Known Hosts File With Swapped Keys | worker-1 | worker-2 |
        """
        keys = paramiko.HostKeys(str(self.context.lab.known_hosts_path))
        swapped_keys = paramiko.HostKeys()
        for name, key_owner in ((one, other), (other, one)):
            for key_type, key in (keys.lookup(key_owner) or {}).items():
                swapped_keys.add(name, key_type, key)
        path = self.context.get_results_directory() / "swapped_known_hosts"
        swapped_keys.save(str(path))
        return path

    @keyword
    def create_a_known_hosts_file_with_revoked_keys(self) -> Path:
        """Writes a known hosts file that lists each node's host key and also revokes it, and returns its path.

        Fails if no lab is up.

        | ${file}= | Create A Known Hosts File With Revoked Keys |
        """
        known_hosts = Path(self.context.cluster.config.get("ssh.known_hosts")).read_text()
        path = self.context.get_results_directory() / "revoked_known_hosts"
        path.write_text(known_hosts + "".join(f"@revoked {line}\n" for line in known_hosts.splitlines() if line))
        return path

    @keyword(tags=[CHECK_TAG])
    def login_should_use_the_ssh_config_and_agent(self, node: NodeName) -> None:
        """Fails unless ``sage-cluster setup-ssh`` can log in using only ``~/.ssh/config`` and an SSH agent.

        The keyword writes a temporary SSH config and starts the agent. The config sets a user name, a jump host and a
        hashed known hosts file. The agent holds the correct key, which has a passphrase. The agent lists several wrong
        keys first, so a client that tries every key in order exceeds the server's ``MaxAuthTries``.

        | Login Should Use The Ssh Config And Agent | worker-1 |
        """
        with TemporaryDirectory() as home:
            ssh_directory = Path(home) / ".ssh"
            ssh_directory.mkdir(mode=0o700)
            user, lab_known_hosts = map(self.context.cluster.config.get, ("ssh.user", "ssh.known_hosts"))
            (ssh_directory / "config").write_text(
                SSH_CONFIG_TEMPLATE.format(directory=ssh_directory, node=node, user=user)
            )
            known_hosts = shutil.copy(lab_known_hosts, ssh_directory / "hosts_of_mine")
            config_path = Path(home) / "config.yaml"
            config_path.write_text("head: {host: behind}\n")
            key_paths = [ssh_directory / f"key{number}" for number in range(WRONG_KEYS_IN_AGENT_COUNT)]
            for key in key_paths:
                self.create_ssh_key(key)
            key_paths.append(self._copy_key_with_untrusted_certificate(ssh_directory))
            agent_socket = Path(home) / "agent"
            environ = {**os.environ, "HOME": home, "SSH_AUTH_SOCK": str(agent_socket)}
            agent_process = subprocess.Popen(["ssh-agent", "-D", "-a", agent_socket], stdout=subprocess.DEVNULL)
            try:
                wait_for_value("the socket of the SSH agent", agent_socket.exists, True, DEFAULT_COMMAND_TIMEOUT)
                subprocess.run(["ssh-add", "-q", *key_paths], env=environ, check=True)
                for keygen_options in (
                    ["-p", "-N", TEST_KEY_PASSPHRASE, "-f", str(key_paths[-1])],
                    ["-H", "-f", str(known_hosts)],
                ):
                    subprocess.run(["ssh-keygen", *keygen_options], capture_output=True, check=True)
                argv = [sys.executable, "-m", "sage_cluster.cli", "--config", str(config_path), "setup-ssh"]
                result = subprocess.run(
                    argv, env=environ, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
                )
            finally:
                agent_process.terminate()
                agent_process.wait()
        if result.returncode:
            raise AssertionError(f"the login did not work, should work as with ssh:\n{result.stdout}{result.stderr}")

    @keyword
    def use_a_key_with_a_passphrase(self) -> None:
        """Makes the cluster use a passphrase-protected copy of its SSH key.

        The copy is decrypted in memory, for this test run only.

        Fails if ``ssh-keygen`` cannot protect the copy. `Restore The Configuration` undoes the change.

        | Use A Key With A Passphrase |
        """
        path = self.context.get_results_directory().absolute() / "locked_key"
        shutil.copy2(self.context.cluster.config.get("ssh.key_path"), path)
        subprocess.run(["ssh-keygen", "-p", "-N", TEST_KEY_PASSPHRASE, "-f", path], capture_output=True, check=True)
        decrypt_key_file(path, TEST_KEY_PASSPHRASE)
        self.context.cluster.config.set("ssh.key_path", str(path))

    @contextmanager
    def _open_ssh_pool(self, ssh_options: dict[str, Any]) -> Iterator[SshPool]:
        with TemporaryDirectory() as directory:
            overrides = {"key_path": str(self._copy_key_with_untrusted_certificate(Path(directory))), **ssh_options}
            settings = self.context.cluster.config.load().ssh.model_copy(update=overrides)
            require_own_managers("SSH client")
            with SshPool(lambda: settings) as pool:
                yield pool

    def _copy_key_with_untrusted_certificate(self, directory: Path) -> Path:
        """Copy the lab's SSH key into ``directory``, and return the path of the copy.

        A certificate that no node trusts is created next to the copy. This simulates a user whose certificate has
        expired.
        """
        key_path, ca_key_path = directory / "key", directory / "authority"
        self.create_ssh_key(ca_key_path)
        shutil.copy2(self.context.cluster.config.get("ssh.key_path"), key_path)
        public_key_path = directory / "key.pub"
        public_key_path.write_bytes(
            subprocess.run(["ssh-keygen", "-y", "-f", key_path], capture_output=True, check=True).stdout
        )
        subprocess.run(
            ["ssh-keygen", "-q", "-s", ca_key_path, "-I", "nobody", "-n", "sage", public_key_path], check=True
        )
        return key_path


@contextmanager
def _expect_ssh_error(action_description: str, problem: SshProblem, host: str) -> Iterator[None]:
    """Assert that the ``with`` block raises the SSH error for ``problem``.

    The error must name the host and suggest a fix.
    """
    try:
        yield
    except SshError as error:
        logger.info(str(error))
        if type(error) is not problem.value:
            message = f"the problem was '{type(error).__name__}: {error}', should be '{problem.name}'"
            raise AssertionError(message) from error
        if not str(error).replace("\n", "").isprintable():
            raise AssertionError(f"the error was {str(error)!r}, should have no control characters") from error
        if host not in error.where or not error.fix:
            raise AssertionError(f"the error was '{error}', should name the host {host} and a fix") from error
    else:
        raise AssertionError(f"{action_description} succeeded, should fail with '{problem.name}'")
