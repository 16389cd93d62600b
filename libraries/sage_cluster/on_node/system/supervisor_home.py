"""Sets up the supervisor on the head: its directory, SSH key, configuration and systemd service."""

from __future__ import annotations

import os
import shutil
import subprocess
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.system import systemd
from sage_cluster.on_node.system.environment import run

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import ChangeResponse, ServiceResponse, ServiceSpec

SSH_KEY_FILE_NAME = "id_ed25519"
CONFIG_FILE_NAME = "config.yaml"
KNOWN_HOSTS_FILE_NAME = "known_hosts"
TOKEN_FILE_NAME = "token"  # noqa: S105 - a file's name
EXECUTABLE_SUBPATH = "deploy/current/bin/sage-cluster"


class SupervisorHomeError(CannotError):
    """The supervisor's files cannot be created on the head; the message says why."""


@runs_in("host")
def prepare_home(spec: ServiceSpec) -> ServiceResponse:
    """Create the supervisor's directory and SSH key pair on the head, unless they already exist.

    This first checks that systemd can run the supervisor. The result contains the public key; the private key never
    leaves this node. Raises SupervisorHomeError or SystemdError.
    """
    systemd.ensure_services_start_at_boot()
    directory = _get_supervisor_directory(spec)
    try:
        cluster_files.make_cluster_data_dir(spec)
        os.makedirs(directory, mode=0o700, exist_ok=True)
        if not os.path.exists(f"{directory}/{SSH_KEY_FILE_NAME}"):
            argv = [
                "ssh-keygen",
                "-q",
                "-t",
                "ed25519",
                "-N",
                "",
                "-C",
                spec["unit"],
                "-f",
                f"{directory}/{SSH_KEY_FILE_NAME}",
            ]
            run(argv, {}, spec["answer_timeout"]).check_returncode()
        with open(f"{directory}/{SSH_KEY_FILE_NAME}.pub") as file:
            return {"directory": directory, "key": file.read().strip(), "done": "prepared"}
    except (OSError, subprocess.SubprocessError) as error:
        raise SupervisorHomeError(f"no SSH key was made in {directory}: {error}; install openssh-client") from error


@runs_in("host")
def configure_home(spec: ServiceSpec) -> ChangeResponse:
    """Write the supervisor's token, known_hosts and configuration files. Raises SupervisorHomeError.

    The contents come from ``spec["env"]``. New host keys are merged with the existing ones. The configuration is
    written last.
    """
    directory, content_by_file_name = _get_supervisor_directory(spec), dict(spec["env"])
    try:
        if os.path.exists(f"{directory}/{KNOWN_HOSTS_FILE_NAME}"):
            with open(f"{directory}/{KNOWN_HOSTS_FILE_NAME}") as file:
                known_hosts_lines = [*file, *content_by_file_name[KNOWN_HOSTS_FILE_NAME].splitlines(keepends=True)]
            content_by_file_name[KNOWN_HOSTS_FILE_NAME] = "".join(
                {line.partition(" ")[0]: line for line in known_hosts_lines}.values()
            )
        for name in (TOKEN_FILE_NAME, KNOWN_HOSTS_FILE_NAME, CONFIG_FILE_NAME):
            cluster_files.write_private_file_atomically(f"{directory}/{name}", content_by_file_name[name])
    except OSError as error:
        raise SupervisorHomeError(f"{directory} cannot be written: {error.strerror}; free some space there") from error
    return {"changed": True}


@runs_in("host")
def start_service(spec: ServiceSpec) -> ServiceResponse:
    """Install and start the supervisor's systemd service.

    The ``done`` field of the result holds the command that shows the service's log.
    """
    directory = _get_supervisor_directory(spec)
    argv = [
        f"{directory}/{EXECUTABLE_SUBPATH}",
        "--config",
        f"{directory}/{CONFIG_FILE_NAME}",
        "supervise",
        "--service",
    ]
    return {"directory": directory, "key": "", "done": systemd.install_unit(spec["unit"], argv)}


@runs_in("host")
def remove_service(spec: ServiceSpec) -> ChangeResponse:
    """Remove the supervisor's systemd service and its directory, including its private SSH key.

    Raises SupervisorHomeError or SystemdError.
    """
    was_installed = systemd.remove_unit(spec["unit"]) or os.path.isdir(_get_supervisor_directory(spec))
    try:
        if os.path.isdir(_get_supervisor_directory(spec)):
            shutil.rmtree(_get_supervisor_directory(spec))
    except OSError as error:
        raise SupervisorHomeError(f"{error.filename} cannot be removed: {error.strerror}; remove it by hand") from error
    return {"changed": was_installed}


def _get_supervisor_directory(spec: ServiceSpec) -> str:
    return f"{cluster_files.get_cluster_data_dir(spec)}/supervisor"
