"""Run a server, such as a database, that an application needs. The server runs on a lab node outside the cluster."""

from __future__ import annotations

import os
import secrets
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from sage_apps.dependencies.connections import ByteCountsByClient, parse_connection_byte_counts
from sage_apps.dependencies.definition import Dependency
from sage_cli.waiting import Deadline, poll
from sage_harness.redaction import register_secret
from sage_harness.waiting import POLL_SECONDS, scale_seconds
from sage_lab import Completed, Lab
from sage_lab.errors import NodeStateError
from sage_lab.faults.agent import call_on_node
from sage_lab.faults.on_node import dependency_faults
from sage_lab.machine import apt
from sage_lab.providers import Machine
from sage_results.recording.advice import append_advice
from sage_results.recording.verdict import ApplicationError, InfraError

SHELL_PREAMBLE = """
umask 077; mkdir -p "$0"; cd "$0"
PATH="$PATH:/usr/sbin:$(printf '%s\\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)"
PASSWORD=
[ ! -e "$0.password" ] || { PASSWORD=$(cat "$0.password"); export REDISCLI_AUTH="$PASSWORD" PGPASSWORD="$PASSWORD"; }
export PASSWORD
"""
"""The setup that precedes every shell command. It extends PATH, which on Debian omits the PostgreSQL server."""
START_SCRIPT = """rm -f exited; setsid sh -c 'sh -c "$0" || touch exited' "$1" </dev/null >>server.log 2>&1 &"""
PORT_CHECK_SCRIPT = """ss -Htln "sport = :$PORT" | grep -qF -e "$HOST:" -e "$HOST]:" -e "0.0.0.0:$PORT" -e "*:$PORT\""""
PASSWORD_VARIABLE = "_SAGE_DEPENDENCY_PASSWORD"  # noqa: S105 - a variable's name
"""The variable of this process with the servers' password. Applications get it like any other secret."""


class DependencyServer:
    """A running dependency server, such as a database.

    The server runs under the same user account as the cluster, and stores its data on the node's disk.
    """

    def __init__(self, lab: Lab, node: Machine, dependency: Dependency, timeout: float) -> None:
        self._lab, self._timeout = lab, timeout
        self.node, self.dependency = node, dependency
        self._directory = f"{dependency_faults.DEPENDENCIES_DIRECTORY}/{dependency.name}"
        self.password = ""
        """The server's password. It has one on existing machines, whose network is not isolated."""
        if lab.provider == "static" and dependency.login_template:
            self.password = os.environ.setdefault(PASSWORD_VARIABLE, secrets.token_hex(16))
            register_secret(self.password)

    def __str__(self) -> str:
        return f"the dependency {self.dependency.name} on {self.node.name}"

    def create(self) -> None:
        """Start the server with a fresh data directory.

        Raises InfraError if the server program is not installed, and ApplicationError for any other failure.
        """
        dependency = self.dependency
        self.remove()  # a killed run may have left the server behind
        if self._run_shell('command -v "$1"', dependency.program).returncode:
            package = dependency.debian_package
            command = apt.format_install_command([package], servers=[package], use_sudo=True)
            advice = f"install {package} on {self.node.name}, or for a container lab on this machine: {command}"
            raise InfraError(append_advice(f"{self} needs the program {dependency.program}, which is missing", advice))
        if not self._run_shell(PORT_CHECK_SCRIPT).returncode:
            raise ApplicationError(f"{self} cannot start: port {dependency.port} is taken; choose another with port=")
        if self.password and (result := self._run_shell('cat >"$0.password"', stdin=self.password)).returncode:
            raise InfraError(f"the password of {self} cannot be written: {result.stderr.strip()}")
        if problem := self._try_start():
            advice = "its command has to listen on $HOST and $PORT; a slow start needs a longer timeout="
            raise ApplicationError(append_advice(f"{self} did not start: {problem}", advice))
        self._run_init_file()

    def save_state(self) -> str:
        """Copy the server's files, and return the name of the copy. Raises InfraError if that fails."""
        name = secrets.token_hex(4)
        self._run_file_operation('mkdir -p "$0.saved"; cp -a . "$0.saved/$1"', name)
        return name

    def restore_state(self, name: str) -> None:
        """Restart the server with the files that `save_state` has copied.

        A server without files keeps its data in memory, and so gets its ``init`` file again. Raises InfraError if the
        server does not start.
        """
        self._kill()
        files = self._run_file_operation('cd ..; rm -rf "$0"; cp -a "$0.saved/$1" "$0"; sync -f "$0"; ls -A "$0"', name)
        if problem := self._try_start():
            raise InfraError(f"{self} did not start with the data that it had before the job: {problem}")
        if set(files.split()) <= {"server.log"}:
            self._run_init_file()

    def restart_if_stopped(self) -> None:
        """Restart the server if a fault has stopped it, keeping its data.

        Raises AssertionError if the server fails to start.
        """
        if self._run_shell(PORT_CHECK_SCRIPT).returncode:
            self._kill()
            if problem := self._try_start():
                raise AssertionError(f"{self} did not come back after the fault: {problem}")

    def remove(self) -> None:
        """Kill the server and delete its data."""
        with suppress(NodeStateError):
            self._kill()
            paths = [self._directory + suffix for suffix in ("", ".saved", ".password")]
            self.node.run(["rm", "-rf", "--", *paths], user="sage")

    def read_connection_byte_counts(self) -> ByteCountsByClient:
        """Return the number of bytes transferred over each client connection to this server.

        The clients' nodes are queried as well as the server's, because `ss` shows a closed connection only on the side
        that closed it first.
        """
        port = self.dependency.port

        def list_sockets(node: Machine) -> str:
            try:
                return node.run(["ss", "-HOtina", f"sport = :{port} or dport = :{port}"]).stdout
            except NodeStateError:
                return ""

        clients = {node.cluster_address for node in self._lab.nodes} - {self.node.cluster_address}
        with ThreadPoolExecutor() as pool:
            output = "".join(pool.map(list_sockets, self._lab.nodes))
        return parse_connection_byte_counts(output, f"{self.node.cluster_address}:{port}", clients)

    def _run_init_file(self) -> None:
        if init_file := self.dependency.init_file:
            commands = init_file.read_text(encoding="utf-8-sig") + "\n"
            if (result := self._run_shell(self.dependency.client_command, stdin=commands)).returncode:
                raise ApplicationError(f"{self} rejected {init_file}: {(result.stderr or result.stdout).strip()}")

    def _run_file_operation(self, script: str, name: str) -> str:
        if (result := self._run_shell(script, name)).returncode:
            raise InfraError(f"the data of {self} cannot be copied: {result.stderr.strip()}")
        return result.stdout

    def _try_start(self) -> str:
        """Start the server and wait until it is ready. Return an error message, or an empty string on success."""
        result = self._run_shell(f"{self.dependency.prepare_command}\n{START_SCRIPT}", self.dependency.command)
        if result.returncode:
            return result.stderr.strip() or f"its preparation ended with status {result.returncode}"
        readiness_command = f"{PORT_CHECK_SCRIPT} && {self.dependency.readiness_command} >/dev/null"
        script = f"if [ -e exited ]; then echo exited; elif {readiness_command}; then echo ready; fi"
        timeout_seconds = scale_seconds(self._timeout)
        result = poll(
            lambda: self._run_shell(script),
            Deadline(timeout_seconds),
            lambda check_result: bool(check_result.stdout),
            interval_seconds=scale_seconds(POLL_SECONDS),
        )
        state = result.stdout.strip()
        if state == "ready":
            return ""
        problem = (
            "its command failed" if state else f"port {self.dependency.port} was not ready within {timeout_seconds:g} s"
        )
        return f"{problem}\n{self._run_shell('tail -n 10 server.log').stdout}".strip()

    def _kill(self) -> None:
        call_on_node(self._lab, self.node.name, dependency_faults.kill_dependency, {"name": self.dependency.name})

    def _run_shell(self, script: str, *arguments: str, stdin: str | None = None) -> Completed:
        clients = " ".join([self._lab.controller_address, *(node.cluster_address for node in self._lab.nodes)])
        env_assignments = [f"HOST={self.node.cluster_address}", f"PORT={self.dependency.port}", f"CLIENTS={clients}"]
        argv = ["env", *env_assignments, "sh", "-ec", SHELL_PREAMBLE + script, self._directory, *arguments]
        return self.node.run(argv, user="sage", timeout=self._timeout, stdin=stdin)
