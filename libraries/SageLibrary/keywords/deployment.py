"""Keywords that deploy a project or SAGE itself to the nodes and check the result."""

from __future__ import annotations

import os
import shlex
import shutil
from pathlib import Path
from zipfile import ZipFile

from robot.api import logger
from robot.api.deco import keyword

from sage_cli.data import find_data_path
from sage_cluster import OperationResult
from sage_cluster.deployment.own_package import fetch_dependency_wheels
from sage_harness.context import Context
from sage_harness.labs.wheels import download_wheels
from sage_harness.vocabulary.node_name import NodeName, require_at_least_one_node
from sage_harness.waiting import format_for_message
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG

BYTES_PER_MEGABYTE = 1_000_000
DUMMY_CACHE_ENTRY_COUNT = 30
"""The number of dummy packages to put into the deployment cache. It exceeds the cache's limit on purpose."""


class DeploymentKeywords(Component):
    """Deployment."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._project_path = Path()

    @keyword
    def fetch_wheels(self, *requirements: str) -> None:
        """Downloads packages and their dependencies on this machine. Later deployments use only these wheels.

        Fails with an infrastructure error if pip cannot download them. If ``sage-cluster`` is the only argument, the
        keyword instead caches the wheels that ``supervisor install --on head`` needs.

        | Fetch Wheels | isage>=0.3.2,<0.4 | flit_core>=3.9,<4 |
        """
        if requirements == ("sage-cluster",):
            for platform in self.context.deployment.platforms():
                fetch_dependency_wheels(platform, self.context.cluster.config.load().deploy)
            return
        directory = self.context.get_results_directory().absolute() / "wheels"
        logger.info(f"wheels: {', '.join(wheel.name for wheel in download_wheels(directory, *requirements))}")
        cache_directory = directory.parent / "deploy-cache"
        for number in range(DUMMY_CACHE_ENTRY_COUNT):  # simulates the cache after many deployments
            (cache_directory / f"built/{number}").mkdir(parents=True, exist_ok=True)
        self.context.cluster.config.set("deploy.wheels", str(directory))
        self.context.cluster.config.set("deploy.cache", str(cache_directory))

    @keyword
    def use_a_wheel_as_the_project(self, name: str) -> None:
        """Selects the wheel of the package ``name`` as the project to deploy.

        Fails unless `Fetch Wheels` downloaded exactly one wheel of that package.

        | Use A Wheel As The Project | isage |
        """
        self._select_project(self._find_wheel(name))

    @keyword
    def use_a_corrupted_wheel_as_the_project(self, name: str, path: str = "") -> None:
        """Makes a corrupted copy of a wheel, and selects it as the project to deploy.

        By default, one byte of the archive is changed. If ``path`` names a file in the wheel, a newline is appended to
        that file instead. The archive then stays valid, but no longer matches its RECORD.

        Fails if ``path`` is not in the wheel. `Fetch Wheels` must have fetched exactly one wheel called ``name``.

        | Use A Corrupted Wheel As The Project | isage |
        """
        wheel = self._find_wheel(name)
        damaged_wheel = self._create_project_directory() / wheel.name
        if path:
            with ZipFile(wheel) as original_zip, ZipFile(damaged_wheel, "w") as damaged_zip:
                if path not in original_zip.namelist():
                    raise ValueError(f"{wheel.name} has no file '{path}'")
                for entry in original_zip.infolist():
                    damaged_zip.writestr(entry, original_zip.read(entry) + (b"\n" if entry.filename == path else b""))
        else:
            wheel_bytes = bytearray(wheel.read_bytes())
            wheel_bytes[len(wheel_bytes) // 2] ^= 0xFF
            damaged_wheel.write_bytes(wheel_bytes)
        self._select_project(damaged_wheel)

    @keyword
    def use_a_directory_as_the_project(self, name: str) -> None:
        """Selects a fresh copy of a directory as the project to deploy.

        ``name`` is a project in ``resources/projects``, or a path. Fails if it does not exist.

        | Use A Directory As The Project | greeting |
        """
        project = find_data_path("resources/projects", name).resolve()
        project_copy = self._create_project_directory() / project.name
        # Do not copy the results directory, which may be inside the project.
        destination_parents = project_copy.resolve().parents

        def select_ignored_entries(directory: str, names: list[str]) -> list[str]:
            return [
                entry
                for entry in names
                if entry in {"__pycache__", ".git", ".venv"} or Path(directory, entry) in destination_parents
            ]

        shutil.copytree(project, project_copy, ignore=select_ignored_entries)
        self._select_project(project_copy)

    @keyword
    def write_project_file(self, path: str, text: str) -> None:
        """Creates or replaces a file in the project selected by `Use A Directory As The Project`.

        Fails if the file cannot be written.

        | Write Project File | src/greeting/words.py | GREETING = "Goodbye" |
        """
        file = self._project_path / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text + "\n", encoding="utf-8")

    @keyword
    def put_random_files_into_the_project(self, count: int) -> None:
        """Adds ``count`` incompressible files of 1 MB to the project selected by `Use A Directory As The Project`.

        The files go into a new directory, ``src/NAME/random``, where NAME is the project's name. Fails if that
        directory already exists or ``src/NAME`` is missing.

        | Put Random Files Into The Project | 30 |
        """
        directory = self._project_path / "src" / self._project_path.name / "random"
        directory.mkdir()
        for number in range(count):
            (directory / f"{number:03}.bin").write_bytes(os.urandom(BYTES_PER_MEGABYTE))

    @keyword
    def deploy_the_project(self, *nodes: NodeName) -> OperationResult:
        """Deploys the selected project to the named nodes, or to all nodes if none is named.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Deploy The Project | worker-1 |
        """
        return self.store_result(self.context.deployment.deploy(names=nodes or None))

    @keyword
    def plan_the_deployment(self) -> OperationResult:
        """Determines which files a deployment would send, without changing any node.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Plan The Deployment |
        """
        return self.store_result(self.context.deployment.deploy(dry_run=True))

    @keyword
    def roll_the_deployment_back(self, *nodes: NodeName) -> OperationResult:
        """Switches the named nodes, or all nodes if none is named, back to their previous release.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Roll The Deployment Back | worker-1 |
        """
        return self.store_result(self.context.deployment.rollback(names=nodes or None))

    @keyword(tags=[CHECK_TAG])
    def files_sent_by_the_deployment_should_be(self, *paths: str) -> None:
        """Fails unless the last deployment sent exactly these files to each node on which it succeeded.

        If any files are listed, the deployment must have succeeded on at least one node. List no files to check that
        nothing was sent.

        | Files Sent By The Deployment Should Be | site/greeting/words.py | site/greeting-1.0.dist-info/RECORD |
        """
        result = self.last_result()
        if paths and not any(node.success for node in result.nodes):
            raise AssertionError(
                f"'{result.operation}' reached no node, should send {format_for_message(paths)}: {result.message}"
            )
        for node in result.nodes:
            if node.success and sorted(node.details["sent"]) != sorted(paths):
                raise AssertionError(
                    f"the files sent to {node.name} were {format_for_message(node.details['sent'])}, "
                    f"should be {format_for_message(paths)}"
                )
            if node.success and not paths and node.details["bytes_sent"]:
                raise AssertionError(f"the bytes sent to {node.name} were {node.details['bytes_sent']}, should be 0")

    @keyword(tags=[CHECK_TAG])
    def number_of_files_sent_should_be_less_than(self, node: NodeName, than: int) -> None:
        """Checks how many files the last deployment sent to the node.

        Fails if no file was sent, or if the number of files is not below the limit given in the ``than`` argument.

        | Number Of Files Sent Should Be Less Than | worker-1 | than=121 |
        """
        result = self.last_result()
        sent_file_count = next(
            (node_result.details.get("files_sent") for node_result in result.nodes if node_result.name == node), None
        )
        if sent_file_count is None:
            raise AssertionError(
                f"'{result.operation}' reported no files sent to {node}; "
                "deploy to that node first, and check the result with 'The Operation Should Succeed'"
            )
        if not 0 < sent_file_count < than:
            raise AssertionError(
                f"the files sent to {node} were {format_for_message(sent_file_count)}, "
                f"should be fewer than {than} and at least one"
            )

    @keyword(tags=[CHECK_TAG])
    def python_api_should_deploy_to_workers(self, *names: NodeName) -> None:
        """Deploys through SAGE's Python API: calls ``deploy_to_worker`` per worker, then ``deploy_to_all_workers``.

        Fails unless the calls succeed on exactly the named workers.

        | Python Api Should Deploy To Workers | worker-1 | worker-2 |
        """
        workers = self.context.cluster.workers.list_workers()
        successful_workers = [worker for worker in workers if self.context.deployment.deploy_to_worker(worker)]
        actual = successful_workers, self.context.deployment.deploy_to_all_workers()
        if actual != (expected := ([*names], (len(names), len(workers)))):
            raise AssertionError(
                f"the workers that were reached, and their number, were {actual}, should be {expected}"
            )

    @keyword
    def remove_every_release(self) -> None:
        """Deletes the lab's releases from every node, including spares. Meant for teardowns. Fails if a node is off.

        | Remove Every Release |
        """
        for node in self.context.lab.nodes:
            link = f"{node.sage_home}/config.yaml"  # it points into the release
            self._run_as_cluster_user(node.name, f"rm -rf {node.sage_home}/deploy; test -e {link} || rm -f {link}")

    @keyword
    def get_current_release(self, node: NodeName) -> str:
        """Returns the name of the node's current release, or an empty string. Fails if the node is off.

        | ${release}= | Get Current Release | worker-1 |
        """
        return Path(
            self._run_as_cluster_user(node, f"readlink {self._get_deploy_dir(node)}/current || true").strip()
        ).name

    @keyword(tags=[CHECK_TAG])
    def deployed_release_should_be(self, node: NodeName, release: str) -> None:
        """Fails unless ``release`` is the node's current release and the node has no incomplete release.

        | ${before}= | Get Current Release | worker-1 |
        | Deployed Release Should Be | worker-1 | ${before} |
        """
        actual = self.get_current_release(node)
        if actual != release:
            raise AssertionError(f"the release of {node} was '{actual}', should be '{release}'")
        incomplete_releases = self._run_as_cluster_user(
            node,
            f"for d in {self._get_deploy_dir(node)}/releases/*/; "
            "do test ! -d $d || test -e $d/manifest.json || echo $d; done",
        ).split()
        if incomplete_releases:
            raise AssertionError(
                f"the partial releases on {node} were {format_for_message(incomplete_releases)}, should be none"
            )

    @keyword(tags=[CHECK_TAG])
    def deployed_command_should_print(self, command: str, text: str, *nodes: NodeName) -> None:
        """Runs a command of the deployed project, without arguments, on these nodes as the cluster's user.

        Fails unless it succeeds and prints exactly ``text`` on each.

        | Deployed Command Should Print | greet | Hello, world! | head | worker-1 |
        """
        require_at_least_one_node(nodes)
        for node in nodes:
            output = self._run_as_cluster_user(
                node, f"{self._get_deploy_dir(node)}/current/bin/{shlex.quote(command)}"
            ).strip()
            if output != text:
                raise AssertionError(f"the output of '{command}' on {node} was '{output}', should be '{text}'")

    @keyword(tags=[CHECK_TAG])
    def module_should_be_importable(self, module: str, *nodes: NodeName) -> None:
        """Imports the module on each given node, using Ray's Python and the deployed release. Fails on any error.

        | Module Should Be Importable | greeting | head | worker-1 |
        """
        require_at_least_one_node(nodes)
        python = shlex.quote(str(self.context.cluster.config.get("remote.python_path")))
        for node in nodes:
            site = f"{self._get_deploy_dir(node)}/current/site"
            self._run_as_cluster_user(node, f"PYTHONPATH={site} {python} -c 'import {module}'")

    def _select_project(self, project: Path) -> None:
        self._project_path = project
        self.context.cluster.config.set("deploy.project", str(project))

    def _find_wheel(self, name: str) -> Path:
        wheels = sorted((self.context.get_results_directory().absolute() / "wheels").glob(f"{name}-*.whl"))
        if len(wheels) != 1:
            raise AssertionError(
                f"the fetched wheels of {name} were {format_for_message(wheels)}, should be one; "
                "call 'Fetch Wheels' first"
            )
        return wheels[0]

    def _create_project_directory(self) -> Path:
        projects_directory = self.context.get_results_directory().absolute() / "projects"
        projects_directory.mkdir(parents=True, exist_ok=True)
        directory = projects_directory / f"{len(list(projects_directory.iterdir())) + 1:03}"
        directory.mkdir()
        return directory

    def _get_deploy_dir(self, node: str) -> str:
        return f"{self.context.lab.node(node).sage_home}/deploy"

    def _run_as_cluster_user(self, node: str, command: str) -> str:
        return self.shell_on(node, command, "sage")
