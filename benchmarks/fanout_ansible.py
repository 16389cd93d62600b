"""Runs Ansible for the SSH client benchmark, with the speed settings that its documentation recommends."""

from __future__ import annotations

import os
import resource
import subprocess
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.errors import BenchmarkError
from sage_cluster.config.schema import SshConfig

PLAYBOOK_TEMPLATE = """
- hosts: all
  strategy: free
  gather_facts: false
  tasks:
    - ansible.builtin.raw: "{command}"
      changed_when: false
"""
PLAYBOOK_TIMEOUT_SECONDS = 300.0
PERSISTENT_SSH_OPTIONS = "-o ControlMaster=auto -o ControlPersist=60s"
NON_PERSISTENT_SSH_OPTIONS = "-o ControlMaster=no"


def run_ansible(
    ansible_executable: Path, ssh_config: SshConfig, hosts: list[str], reuse_connections: bool, forks: int
) -> dict[str, Any]:
    """Run `true` from a playbook, with one connection per host. Return the wall and CPU time in seconds.

    If ``reuse_connections`` is true, an untimed run opens the connections first (ControlPersist). Raises
    BenchmarkError.
    """
    with TemporaryDirectory(prefix="ansible-") as temp_dir:
        directory = Path(temp_dir)
        # Give each connection its own alias and socket; otherwise connections to the same host would be shared.
        inventory_lines = [
            f"n{host_index} ansible_host={host} ansible_control_path={temp_dir}/n{host_index}"
            for host_index, host in enumerate(hosts)
        ]
        (directory / "hosts").write_text("\n".join(inventory_lines) + "\n", encoding="utf-8")
        (directory / "play.yaml").write_text(PLAYBOOK_TEMPLATE.format(command="true"), encoding="utf-8")
        known_hosts_option = f"-o UserKnownHostsFile={ssh_config.known_hosts}"
        multiplexing_options = PERSISTENT_SSH_OPTIONS if reuse_connections else NON_PERSISTENT_SSH_OPTIONS
        environ = {
            **os.environ,
            "LC_ALL": "C.UTF-8",
            "ANSIBLE_LOCAL_TEMP": temp_dir,
            "ANSIBLE_PIPELINING": "True",
            "ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.minimal",
            "ANSIBLE_SSH_ARGS": f"{multiplexing_options} {known_hosts_option}",
        }
        argv = [str(ansible_executable), "-i", temp_dir + "/hosts", "-f", str(forks), "-u", ssh_config.user or ""]
        argv += ["--private-key", ssh_config.key_path or "", temp_dir + "/play.yaml"]
        try:
            if reuse_connections:
                _run_playbook(argv, environ)
            started_at, cpu_seconds_before = time.monotonic(), _read_child_cpu_seconds()
            _run_playbook(argv, environ)
            return {"wall": time.monotonic() - started_at, "cpu": _read_child_cpu_seconds() - cpu_seconds_before}
        finally:
            for host_index, host in enumerate(hosts if reuse_connections else ()):
                close_connection_command = ["ssh", "-O", "exit", "-o", f"ControlPath={temp_dir}/n{host_index}", host]
                subprocess.run(
                    close_connection_command, capture_output=True, timeout=PLAYBOOK_TIMEOUT_SECONDS, check=False
                )


def _run_playbook(argv: list[str], environ: dict[str, str]) -> None:
    result = subprocess.run(
        argv, env=environ, capture_output=True, text=True, timeout=PLAYBOOK_TIMEOUT_SECONDS, check=False
    )
    if result.returncode:
        raise BenchmarkError((result.stdout + result.stderr)[-1500:], where="ansible", fix="run the playbook by hand")


def _read_child_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
