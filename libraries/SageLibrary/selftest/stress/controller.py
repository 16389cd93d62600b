"""Run `sage-cluster` on a lab node, so that tests can disconnect or power off the machine that manages the cluster.

Such a node is called a controller, and has its own configuration file.
"""

from __future__ import annotations

import base64
import io
import json
import shlex
import tarfile
import zlib
from collections.abc import Mapping
from typing import Any

import yaml

from sage_cluster.deployment.package import Package
from sage_lab import Lab

INSTALL_DIR = "/home/sage/controller"
CONFIG_PATH = f"{INSTALL_DIR}/config.yaml"
SHELL_TIMEOUT_SECONDS = 60.0


class ControllerNode:
    """Runs `sage-cluster` on a lab node, one background operation at a time."""

    def __init__(self, lab: Lab, node: str, config: Mapping[str, Any]) -> None:
        self.node_name = node
        self.machine = lab.node(node)
        self._lab = lab
        self._config = config
        self._cli_command = f"{shlex.quote(config['head']['python_path'])} -m sage_cluster.cli --config {CONFIG_PATH}"

    def install(self, package: Package) -> None:
        """Copy the `sage_cluster` package, the configuration file and the lab's SSH key to the controller's node."""
        ssh_config = self._config["ssh"]
        ssh_path_settings = {"key_path": f"{INSTALL_DIR}/key", "known_hosts": f"{INSTALL_DIR}/known_hosts"}
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w:gz", compresslevel=1) as tar:
            for file in package.files:
                data, member = b"".join(file.iter_chunks()), tarfile.TarInfo(file.path)
                member.size = file.size
                tar.addfile(member, io.BytesIO(zlib.decompress(data, -zlib.MAX_WBITS) if file.is_deflated else data))
            tar.add(ssh_config["key_path"], "key")
            tar.add(ssh_config["known_hosts"], "known_hosts")
        self._run_shell("base64 -d | tar xzm", base64.b64encode(archive.getvalue()).decode())
        self._run_shell(
            f"cat > {CONFIG_PATH}", yaml.safe_dump({**self._config, "ssh": {**ssh_config, **ssh_path_settings}})
        )

    def stop_cluster_and_uninstall(self) -> None:
        """Stop the cluster, and remove the controller's files."""
        self.kill_operation()
        self._run_shell(
            f"PYTHONPATH={INSTALL_DIR}/site timeout {SHELL_TIMEOUT_SECONDS - 10:g} {self._cli_command} stop "
            "--force || true"
        )
        self._run_shell(f"rm -rf {INSTALL_DIR}")

    @property
    def configured_head_host(self) -> str:
        """The host name of the head node according to this controller's configuration file."""
        return str(yaml.safe_load(self._run_shell(f"cat {CONFIG_PATH}"))["head"]["host"])

    def start_command(self, command: str, lock_wait_seconds: float) -> None:
        """Start a `sage-cluster` command in the background.

        If another controller is running an operation, the command waits up to ``lock_wait_seconds`` seconds for the
        cluster lock.
        """
        script = f"PYTHONPATH={INSTALL_DIR}/site {self._cli_command} --json --wait {lock_wait_seconds:g} {command}"
        script += " & echo $! > pid; wait; rm pid"
        self._run_shell(f"touch pid; setsid sh -c {shlex.quote(script)} < /dev/null > result 2> progress &")

    def run_config_command(self, *arguments: str) -> None:
        """Run `sage-cluster config` with these arguments."""
        self._run_shell(f"PYTHONPATH={INSTALL_DIR}/site {self._cli_command} config {shlex.join(arguments)}")

    def is_operation_running(self) -> bool:
        return bool(self._run_shell("test -e pid && echo busy || true"))

    def read_progress_output(self) -> str:
        return self._run_shell("cat progress")

    def read_last_result(self) -> dict[str, Any]:
        """Return the parsed JSON result of the last operation, or an empty dictionary if the operation was killed."""
        try:
            return dict(json.loads(self._run_shell("cat result")))
        except ValueError:
            return {}

    def kill_operation(self) -> None:
        """Send SIGKILL to the running operation, if there is one."""
        self._run_shell('kill -KILL "$(cat pid 2> /dev/null)" 2> /dev/null || true')

    def power_cycle(self) -> None:
        """Power the controller's node off and on. This kills any running operation and the supervisor."""
        self.machine.power_off()
        self.machine.power_on()
        self._run_shell("rm -f pid")

    def read_journal(self) -> str:
        return self._run_shell(f"PYTHONPATH={INSTALL_DIR}/site {self._cli_command} journal --last 200 2>&1 || true")

    def _run_shell(self, command_line: str, stdin: str | None = None) -> str:
        argv = ["sh", "-c", f"mkdir -p {INSTALL_DIR}; cd {INSTALL_DIR}; {command_line}"]
        result = self._lab.run(self.node_name, argv, user="sage", timeout=SHELL_TIMEOUT_SECONDS, stdin=stdin)
        if result.returncode:
            raise AssertionError(
                f"'{command_line}' on {self.node_name} ended with status {result.returncode}, should be 0: "
                f"{result.stderr}"
            )
        return result.stdout
