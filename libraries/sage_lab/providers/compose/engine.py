"""Controls the local container engine through ``docker`` and ``docker compose``."""

from __future__ import annotations

import json
import os
import socket
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from sage_lab.errors import (
    CommandTimeoutError,
    HostCommandError,
    LabError,
    LabNameError,
    MissingProgramError,
    SweepError,
)
from sage_lab.ledger import register_undo_handler
from sage_lab.machine import cgroups, commands
from sage_lab.model import Completed, State
from sage_lab.providers.namespaced import NODE_STATE_BY_CONTAINER_STATUS, NodeUser

_PROJECT_LABEL = "com.docker.compose.project"
_SERVICE_LABEL = "com.docker.compose.service"
_UNIX_SOCKET_SCHEME = "unix://"
_DOCKER_INFO_TIMEOUT_SECONDS = 20.0
_EXEC_TIMEOUT_MARGIN_SECONDS = 10.0
_SIGKILL_EXIT_STATUS = 137
_DOCKER_INSTALL_ADVICE = "install Docker Engine and its Compose plug-in"


class DockerEngine:
    """A Docker client that manages the containers, networks and images of one Compose project."""

    def __init__(self, address: str, project: str) -> None:
        self.address = address
        self.project = project
        self.image = f"sage-lab/{project}"

    @classmethod
    def from_environment(cls, project: str) -> DockerEngine:
        """Create a client for the Docker engine that $DOCKER_HOST or the current Docker context selects.

        Raises LabError if that engine cannot run a lab.
        """
        result = _run_docker(["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"])
        engine = cls(result.stdout.strip(), project)
        engine.check_usable()
        return engine

    def check_usable(self) -> None:
        """Raise LabError unless the Docker engine responds, runs on this machine and has the Compose plugin."""
        result = _run_docker_unchecked(
            ["--host", self.address, "info", "--format", "{{json .}}"], timeout=_DOCKER_INFO_TIMEOUT_SECONDS
        )
        docker_info = json.loads(result.stdout) if result.returncode == 0 else {}
        if problem := " ".join(docker_info.get("ServerErrors") or [result.stderr.strip() if result.returncode else ""]):
            raise LabError(
                f"no container engine answers: {problem}", where=self.address, fix="start it, then try again"
            )
        kernel_version = docker_info.get("KernelVersion", "")
        if not self.address.startswith(_UNIX_SOCKET_SCHEME) or kernel_version != os.uname().release:
            raise LabError(
                f"the container engine runs on another host or in a virtual machine (its kernel is {kernel_version})",
                where=self.address,
                fix="use an engine that runs directly on this machine: the nodes share its programs",
            )
        if _run_docker_unchecked(["compose", "version"]).returncode != 0:
            raise MissingProgramError(
                "the Docker Compose plug-in is not installed", where="this machine", fix=_DOCKER_INSTALL_ADVICE
            )

    def run(self, *argv: str, timeout: float = 60.0) -> str:
        """Run ``docker`` with the given arguments and return its stdout. Raises HostCommandError on failure."""
        return _run_docker(["--host", self.address, *argv], timeout=timeout).stdout

    def execute(
        self, node: str, user: NodeUser, argv: Sequence[str], *, timeout: float, stdin: str | None
    ) -> Completed:
        """Run a command in a node's container. On timeout, kills the command and raises CommandTimeoutError."""
        stdin_options = ["--interactive"] if stdin is not None else []
        exec_arguments = [
            "exec",
            *stdin_options,
            "--workdir",
            user.home,
            *user.exec_options,
            self.get_container_name(node),
        ]
        # Enforce the timeout inside the container: killing the docker client would leave the command running.
        exec_arguments += ["timeout", "--signal=KILL", f"{max(0.1, timeout):.3f}", *argv]
        started_at = time.monotonic()
        result = self._run_unchecked(*exec_arguments, timeout=timeout + _EXEC_TIMEOUT_MARGIN_SECONDS, stdin=stdin)
        if result.returncode == _SIGKILL_EXIT_STATUS and time.monotonic() - started_at >= timeout:
            raise CommandTimeoutError.on(node, argv, timeout)
        return result

    def start_connected(self, node: str, user: NodeUser, argv: Sequence[str]) -> socket.socket:
        options = ["--interactive", "--workdir", user.home, *user.exec_options]
        command = ["docker", "--host", self.address, "exec", *options, self.get_container_name(node), *argv]
        return commands.start_connected(command, _get_docker_environment())

    def get_state_and_pid(self, node: str) -> tuple[State, int]:
        """Return the state of a node's container and the host PID of its init process. The PID is 0 if stopped."""
        arguments = ["--format", "{{.State.Status}} {{.State.Pid}}", self.get_container_name(node)]
        try:
            container_status, pid = self.run("container", "inspect", *arguments).split()
        except HostCommandError as error:
            if "no such container" in error.what.lower():
                return "stopped", 0
            raise
        return NODE_STATE_BY_CONTAINER_STATUS.get(container_status, "stopped"), int(pid)

    def pause(self, node: str) -> None:
        self.run("pause", self.get_container_name(node))

    def resume(self, node: str) -> None:
        self.run("unpause", self.get_container_name(node))

    def limit_processes(self, node: str, limit: int) -> None:
        self.run("update", "--pids-limit", str(limit), self.get_container_name(node))

    def read_memory_usage_and_limit(self, node: str, pid: int) -> tuple[int, int]:  # noqa: ARG002 - see Runtime
        """Return the memory usage and the memory limit of a node's container, in bytes."""
        return cgroups.read_memory_usage_and_limit(cgroups.get_memory_cgroup(pid))

    def start_project(self, compose_files: Sequence[Path], env_file: Path, *, timeout: float) -> None:
        """Run ``docker compose up`` with the given Compose files and env file."""
        file_options = [argument for file in compose_files for argument in ("--file", str(file))]
        project_options = ["--project-name", self.project, "--env-file", str(env_file), *file_options]
        self.run("compose", *project_options, "up", "--detach", timeout=timeout)

    def read_logs(self, node: str) -> str:
        """Return the stdout and stderr of a node's container. Raises HostCommandError on failure."""
        result = _run_docker(["--host", self.address, "logs", self.get_container_name(node)], timeout=60.0)
        return result.stdout + result.stderr

    def require_unused_project_name(self) -> None:
        """Raise LabNameError if a Compose project with the lab's name already exists.

        Without this check, removing the lab would also delete the existing project.
        """
        if existing_object_kinds := [kind for kind, object_ids in self._list_docker_objects().items() if object_ids]:
            raise LabNameError(
                f"the engine already has objects ({', '.join(existing_object_kinds)}) of a Compose project "
                f"{self.project!r}",
                where=self.address,
                fix="choose another --name, or use the SAGE_LAB_HOME of that lab",
            )

    def get_container_name(self, service: str) -> str:
        return f"{self.project}.{service}"

    def remove_project(self) -> bool:
        """Remove the project's containers, networks, volumes and image. Returns whether any existed."""
        object_ids_by_kind = {
            kind: object_ids for kind, object_ids in self._list_docker_objects().items() if object_ids
        }
        for kind, object_ids in object_ids_by_kind.items():
            self.run(kind, "rm", *(["--force"] if kind in {"container", "image"} else []), *object_ids)
        return bool(object_ids_by_kind)

    def _list_docker_objects(self) -> dict[str, list[str]]:
        """Return the IDs of the project's Docker objects, keyed by object type.

        Containers come first, because they must be removed before their networks, volumes and image.
        """
        project_label = f"label={_PROJECT_LABEL}={self.project}"
        filters_by_kind = {
            "container": ["--all", "--filter", project_label],
            "network": ["--filter", project_label],
            "volume": ["--filter", project_label],
            "image": ["--filter", f"reference={self.image}"],
        }
        ids_by_kind = {
            kind: self.run(kind, "ls", "--quiet", *filters).split() for kind, filters in filters_by_kind.items()
        }
        return {kind: list(dict.fromkeys(object_ids)) for kind, object_ids in ids_by_kind.items()}

    def build_image(
        self, rootfs_directory: Path, provision_command: Sequence[str], mounts: Mapping[Path, Path]
    ) -> Completed:
        """Build the node image from the directory ``rootfs_directory``.

        The directory is imported as an image. ``provision_command`` then runs in a container without network access,
        and its changes are saved to the image. ``mounts`` maps host paths to read-only mount points in that container.
        Returns the command's result.
        """
        archive = rootfs_directory.with_suffix(".tar")
        commands.run(
            ["tar", "--create", "--numeric-owner", "--file", str(archive), "--directory", str(rootfs_directory), "."]
        )
        self.run("import", "--change", "ENV PATH=" + commands.SYSTEM_PATH, str(archive), self.image)
        archive.unlink()
        provision_container_name = self.get_container_name("provision")
        volume_options = [
            argument for source, target in mounts.items() for argument in ("--volume", f"{source}:{target}:ro")
        ]
        label_options = ["--label", f"{_PROJECT_LABEL}={self.project}", "--label", f"{_SERVICE_LABEL}=provision"]
        result = self._run_unchecked(
            "run",
            "--name",
            provision_container_name,
            *label_options,
            "--network",
            "none",
            *volume_options,
            self.image,
            *provision_command,
            timeout=120,
        )
        if result.returncode == 0:
            self.run("commit", "--change", "CMD []", provision_container_name, self.image)
        self.run("container", "rm", "--force", provision_container_name)
        return result

    def _run_unchecked(self, *argv: str, timeout: float, stdin: str | None = None) -> Completed:
        return _run_docker_unchecked(["--host", self.address, *argv], timeout=timeout, stdin=stdin, inherit_locks=False)


@register_undo_handler("compose", is_owned_by_lab=lambda lab, target: target.split()[1:] == [lab.name])
def remove_compose_project(target: str) -> bool:
    """Remove a Compose project. ``target`` has the form ``<engine address> <project>``.

    Raises SweepError on failure.
    """
    address, project = target.split()
    try:
        return DockerEngine(address, project).remove_project()
    except LabError as error:
        raise SweepError(f"{error}", where=target, fix="start that engine, then run 'sage-lab sweep' again") from error


def _get_docker_environment() -> dict[str, str]:
    inherited_variable_names = ("HOME", "DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CONFIG")
    return {name: os.environ[name] for name in inherited_variable_names if name in os.environ}


def _run_docker_unchecked(
    argv: Sequence[str], *, timeout: float = 60.0, stdin: str | None = None, inherit_locks: bool = True
) -> Completed:
    return commands.run_unchecked(
        ["docker", *argv],
        timeout=timeout,
        stdin=stdin,
        inherit_locks=inherit_locks,
        environment=_get_docker_environment(),
    )


def _run_docker(argv: Sequence[str], *, timeout: float = 60.0) -> Completed:
    result = _run_docker_unchecked(argv, timeout=timeout)
    if result.returncode != 0:
        raise HostCommandError(
            f"docker {' '.join(argv)} ended with {result.returncode}: {result.stderr.strip()[-2000:]}",
            where="this machine",
            fix="check the engine: docker info",
        )
    return result
