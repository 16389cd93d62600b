"""Prepares the nodes for an application, and launches its command on the head."""

from __future__ import annotations

import base64
import json
import os
import secrets
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from robot.api import logger

from sage_apps.driver import Driver
from sage_apps.session import ApplicationSession
from sage_apps.spec.files import create_archive, log_omitted_files
from sage_apps.spec.mounts import list_exclude_patterns
from sage_apps.spec.secrets import Secrets, names_secret
from sage_apps.spec.sources import SHARED_DIR_ENV_VAR, ApplicationSources
from sage_apps.staging.gcs_watch import GcsMonitor
from sage_apps.staging.mounting import mount_on_nodes
from sage_apps.staging.node_secrets import (
    SECRETS_SCRIPT_NAME,
    SecretEraser,
    list_output_patterns,
    render_secrets_script,
)
from sage_apps.staging.packages import install_requirements
from sage_apps.staging.warm_cluster import take_over_warm_cluster
from sage_cluster.deployment.archive import Archive
from sage_harness.context import Context
from sage_harness.gaps import GapError
from sage_harness.observers.log_search import LogOffsets
from sage_harness.redaction import REDACTION_MARKER
from sage_harness.steps.drivers import get_driver_environ, get_driver_python_path, get_gcs_address
from sage_harness.steps.faults import restore_after_healing
from sage_harness.steps.health import await_all_reported_running
from sage_harness.steps.operations import ensure_cluster_running
from sage_harness.vocabulary.faults import Faults
from sage_harness.waiting import scale_seconds
from sage_lab.errors import LabError, NodeStateError
from sage_lab.files import SHARED_DIRECTORY
from sage_lab.providers import Machine
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.verdict import InconclusiveError, InfraError

NODE_SCRIPTS_DIRECTORY = Path(__file__).parents[1] / "on_node"
LAB_SHARED_DIR_ENV_VAR = "SAGE_LAB_SHARED_DIRECTORY"
RECEIVE_FILE_SCRIPT = 'umask 077 && mkdir -p "$0" && base64 --decode >"$0/$1" && sync "$0/$1" "$0"'
UNPACK_ARCHIVE_SCRIPT = '"$0" -S -c "$1" "$2" && sync -f "$2"'
COPY_TIMEOUT_SECONDS = 120.0


def list_cluster_nodes(context: Context) -> list[Machine]:
    """Return the lab nodes that are configured as the cluster's head or workers, and not lost for good."""
    lost_nodes = {node for fault in context.lasting_faults for node in fault.targets}
    return [node for node in context.machines if node.role != "spare" and node.name not in lost_nodes]


def get_node_names_by_address(context: Context) -> dict[str, str]:
    return {address: node.name for node in context.lab.nodes for address in (node.cluster_address, node.name)}


def start_gcs_monitor(context: Context, *, include_existing_jobs: bool = False) -> GcsMonitor:
    return GcsMonitor(
        context.lab,
        get_driver_python_path(context),
        _get_cluster_environ(context),
        include_existing_jobs=include_existing_jobs,
    )


def kill_named_actors(context: Context, actors: Sequence[Sequence[str]]) -> None:
    """Kill the actors with these pairs of namespace and name. Raises InfraError if that fails."""
    script = NODE_SCRIPTS_DIRECTORY / "kill_actors.py"
    argv = [script.name, json.dumps(actors)]
    driver = Driver(context.lab, get_driver_python_path(context), [script], argv, _get_cluster_environ(context))
    if (result := driver.stop_and_wait(scale_seconds(COPY_TIMEOUT_SECONDS))).status != 0:
        raise InfraError(f"the detached actors of the job's last run cannot be killed: {result.errors.strip()[-500:]}")


def _get_cluster_environ(context: Context) -> dict[str, str]:
    head_environ = context.cluster.config.load().head.env
    return {**head_environ, "RAY_ADDRESS": get_gcs_address(context), **get_driver_environ(context)}


def ensure_cluster_ready(session: ApplicationSession) -> None:
    """Wait until the supervisor has repaired all nodes. If no supervisor is running, start the cluster."""
    context = session.context
    if not context.is_supervised or not context.supervision.is_running():
        logger.info(f"{KEYWORD_PROGRESS_PREFIX}starting the cluster")
        # Do not store the start's result: it would be compared with the nodes when the keyword ends, and by then the
        # application has changed them.
        last_result = context.last_result
        take_over_warm_cluster(session)
        ensure_cluster_running(context)
        context.last_result = last_result
    await_all_reported_running(context)
    restore_after_healing(context)


class StagedApplication:
    """Installs an application's packages and files on all nodes.

    The files are removed when the current test or suite ends.
    """

    def __init__(
        self, session: ApplicationSession, sources: ApplicationSources, *, needs_shared_directory: bool
    ) -> None:
        """Install the application on the nodes.

        Raises ApplicationError if its requirements cannot be installed. Raises InconclusiveError if its files
        cannot be uploaded, and GapError if it needs a shared directory and the nodes have none. Raises
        ValueError if a secret is unset.
        """
        self._session, self._context = session, session.context
        self._dependency_environ = session.dependencies.get_environ(hides_password=True)
        self.secrets = Secrets.load({**self._dependency_environ, **sources.environment})
        self.directory_name = directory_name = f"sage-application-{secrets.token_hex(4)}"
        self._staging_directory = f"/var/tmp/{directory_name}"
        self._shared_directory = f"{os.environ.get(LAB_SHARED_DIR_ENV_VAR) or SHARED_DIRECTORY}/{directory_name}"
        try:
            archive = create_archive(sources.path, self._context.cluster.config, sources.mounts)
        except ValueError as error:
            raise InconclusiveError(f"the application never ran, because it cannot be uploaded: {error}") from error
        self._archive_path = f"{self._staging_directory}/{archive.name}"
        log_omitted_files(archive)
        self._context.allow_disk_growth()
        self._context.cleanups.add(self._remove_from_nodes)
        self.has_shared_directory = self._try_make_shared_directory()
        if needs_shared_directory and not self.has_shared_directory:
            raise GapError(
                f"the nodes of this lab share no directory for ${SHARED_DIR_ENV_VAR}; "
                f"mount one at the same path on all of them, and set {LAB_SHARED_DIR_ENV_VAR} to that path",
                "shared directory",
            )
        shared_dir_environ = {SHARED_DIR_ENV_VAR: self._shared_directory} if self.has_shared_directory else {}
        self.environment = {
            **shared_dir_environ,
            **self._dependency_environ,
            **{name: self.expand_variables(value) for name, value in sources.environment.items()},
        }
        self._driver_environment = {
            name: self.expand_variables(value) for name, value in sources.driver_environment.items()
        }
        if "PYTHONPATH" in sources.driver_environment:
            driver_paths = replace(sources, environment=sources.driver_environment).python_path
            self._driver_environment["PYTHONPATH"] = self.expand_variables(":".join(driver_paths))
        if sources.python_path:
            self.environment["PYTHONPATH"] = self.expand_variables(":".join(sources.python_path))
        install_requirements(session, sources.requirements)
        with ThreadPoolExecutor() as pool:
            list(pool.map(partial(self._copy_to_node, archive), self._context.lab.nodes))
        self._excludes = list_exclude_patterns(sources.mounts)
        self._secrets_script = self._move_secrets_to_script() if self.secrets.values else ""
        wrappers = [f"bash {self._secrets_script}"] if self._secrets_script else []
        if link_script := mount_on_nodes(self._context, sources.mounts):
            self._send_script("link.sh", link_script)
            wrappers.append(f"sh {self._staging_directory}/link.sh")
        self.python_command = " ".join([*wrappers, get_driver_python_path(self._context)]) if wrappers else ""
        """The command that starts the application's worker processes, if they need mounts or secrets."""
        for node in self._context.lab.nodes[1:]:  # one at a time, because nodes may share a file system
            _run_staging_script(
                node,
                [
                    UNPACK_ARCHIVE_SCRIPT,
                    node.python,
                    (NODE_SCRIPTS_DIRECTORY / "launcher.py").read_text("utf-8"),
                    self._archive_path,
                ],
            )

    @property
    def archive_uri(self) -> str:
        """The URI of the application's archive, for use as ``working_dir`` in a Ray runtime environment."""
        return f"file://{self._archive_path}"

    def expand_variables(self, text: str) -> str:
        """Expand $SHARED_DIR and dependency addresses, such as $REDIS_URL, in ``text``.

        Other variables are left unchanged.
        """
        for name, value in {SHARED_DIR_ENV_VAR: self._shared_directory, **self._dependency_environ}.items():
            text = text.replace(f"${{{name}}}", value).replace(f"${name}", value)
        return text

    @property
    def has_written_shared_files(self) -> bool:
        """Whether the application has written files to the shared directory that the lab provides."""
        is_lab_provided_directory = self._shared_directory.startswith(f"{SHARED_DIRECTORY}/")
        return is_lab_provided_directory and bool(
            self._context.lab.run("head", ["ls", "-A", self._shared_directory], user="sage").stdout
        )

    def count_shared_files(self) -> int | None:
        """Return the number of files in the shared directory, or None if they cannot be counted."""
        if self.has_shared_directory:
            with suppress(LabError):
                argv = ["find", self._shared_directory, "-type", "f", "-printf", "."]
                if not (listing := self._context.lab.run("head", argv, user="sage")).returncode:
                    return len(listing.stdout)
        return None

    def check_shared_directory_was_used(self, faults: Faults) -> None:
        """Raise InconclusiveError if a fault targeted the shared directory but the application did not use it."""
        if faults.hits_shared_directory and not self.has_written_shared_files:
            raise InconclusiveError(
                f"'{faults}' tested nothing: the lab's shared directory is empty; "
                f"let the application use ${SHARED_DIR_ENV_VAR}"
            )

    def start_command_on_head(
        self,
        command: str,
        extra_python_files: Sequence[Path] = (),
        command_environ: Mapping[str, str] | None = None,
        result_patterns: Sequence[str] = (),
        *,
        is_resumed: bool = False,
    ) -> Driver:
        """Start a shell command on the head, in a fresh copy of the application's working directory.

        The shared directory ($SHARED_DIR) is emptied first. ``extra_python_files`` are extra Python files that the
        command can run with ``python -m``. ``command_environ`` are environment variables for the command itself; its
        Ray tasks and actors do not inherit them. Files that match ``result_patterns`` before the command starts count
        as its results only if it writes them again. With ``is_resumed``, the shared directory is kept.
        """
        context = self._context
        self._session.logs = log_offsets = LogOffsets()
        with ThreadPoolExecutor() as pool:
            list(
                pool.map(
                    lambda node: log_offsets.save_log_sizes(node, context.ray_directory(node.name)),
                    list_cluster_nodes(context),
                )
            )
        launcher_settings = {
            "command": command,
            "archive": self._archive_path,
            "results": list(result_patterns),
            "environment": self.environment,
            "driver_environment": self._driver_environment,
            "secrets_script": self._secrets_script,
            "runtime_env": {"py_executable": self.python_command, "excludes": self._excludes}
            if self.python_command
            else {},
            "ray_directory": context.ray_directory("head"),
            "shared": self._shared_directory if self.has_shared_directory and not is_resumed else "",
        }
        environ = {
            **_get_cluster_environ(context),
            **(command_environ or {}),
            "SAGE_LAUNCH": json.dumps(launcher_settings),
        }
        files = [
            NODE_SCRIPTS_DIRECTORY / "launcher.py",
            NODE_SCRIPTS_DIRECTORY / "sage_runtime_env.py",
            *extra_python_files,
        ]
        return Driver(context.lab, get_driver_python_path(context), files, ["launcher.py"], environ)

    def _move_secrets_to_script(self) -> str:
        """Replace the secret variables with markers, and return the path of the script that sets them on the nodes.

        The script is on their disks, because Ray starts processes on a node as soon as it is back from a power cut.
        """
        context, path = self._context, f"{self._staging_directory}/{SECRETS_SCRIPT_NAME}"
        variables = {name: self.secrets.fill(text) for name, text in self.environment.items() if names_secret(text)}
        self.environment |= dict.fromkeys(variables, REDACTION_MARKER)
        patterns = list_output_patterns(context, self._staging_directory, self._shared_directory)
        self._session.secret_erasers.append(SecretEraser(context.lab, self.secrets, path, patterns))
        self._send_script(SECRETS_SCRIPT_NAME, render_secrets_script(variables))
        return path

    def _send_script(self, name: str, text: str) -> None:
        encoded_text = base64.b64encode(text.encode()).decode()
        for node in self._context.lab.nodes:
            _run_staging_script(node, [RECEIVE_FILE_SCRIPT, self._staging_directory, name], encoded_text)

    def _try_make_shared_directory(self) -> bool:
        """Create the shared directory on the head, and return whether every node can write to it."""
        head, *other_nodes = self._context.lab.nodes
        if head.run(["mkdir", "--", self._shared_directory], user="sage").returncode:
            return False
        return not any(node.run(["test", "-w", self._shared_directory], user="sage").returncode for node in other_nodes)

    def _copy_to_node(self, archive: Archive, node: Machine) -> None:
        _run_staging_script(
            node, [RECEIVE_FILE_SCRIPT, self._staging_directory, archive.name], base64.b64encode(archive.data).decode()
        )

    def _remove_from_nodes(self) -> None:
        for node in self._context.lab.nodes:
            with suppress(NodeStateError):
                node.run(["rm", "-rf", "--", self._staging_directory, self._shared_directory], user="sage")


def _run_staging_script(node: Machine, script_and_args: Sequence[str], stdin: str = "") -> None:
    result = node.run(["sh", "-c", *script_and_args], user="sage", timeout=COPY_TIMEOUT_SECONDS, stdin=stdin)
    if result.returncode:
        raise InfraError(f"the application's files cannot be copied to {node.name}: {result.stderr.strip()}")
