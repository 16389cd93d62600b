"""Deploys a project and its dependencies to the nodes.

Each node switches to a new release atomically, after the release has been fully uploaded and tested.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from sage_cli.deprecation import accept_deprecated_arguments, accept_deprecated_positional
from sage_cluster import compat
from sage_cluster.config.schema import Worker
from sage_cluster.config.workers import make_worker
from sage_cluster.config_manager import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.deployment.builder import build_for_platform
from sage_cluster.deployment.package import Package, make_package, render_node_config
from sage_cluster.deployment.plain_directory import (
    find_dependency_file,
    should_deploy_without_build,
    wrap_directory_as_wheel,
)
from sage_cluster.deployment.platform import NodePlatform, check_versions_match_head
from sage_cluster.deployment.requirements import get_ray_serve_constraints, read_requirements
from sage_cluster.deployment.session import NodeDeployer, NodeSession
from sage_cluster.deployment.source_tree import (
    DEPLOY_EXCLUDE_REASON,
    OmittedPath,
    SourceTree,
    read_source_tree,
    summarize_omitted_paths,
)
from sage_cluster.deployment.wheel import Wheel, read_wheel
from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.deployment.wheel_index import read_cached_wheel
from sage_cluster.environment.installer import Installer
from sage_cluster.errors import DeploymentError, NodeError, SageError
from sage_cluster.model import NodeResult, OperationResult
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.on_node.protocol import DeployResponse
from sage_cluster.operation import Kind, Operation
from sage_cluster.options import validate_operation_options
from sage_cluster.ssh.pool import map_in_parallel
from sage_cluster.steps.addresses import resolve_worker_nodes
from sage_cluster.steps.parallel import run_on_nodes

NODE_CONFIG_FILE_NAME = "config.yaml"
CONTROLLER_PROGRESS_LABEL = "controller"
UNREAD_REQUIREMENTS_REASON = "the project's lock or metadata decides; to apply it too, name it in deploy.requirements"


@dataclass(frozen=True)
class _Project:
    """The project to deploy. ``tree`` is set if it is a directory, and ``wheel`` is None if there is no project."""

    wheel: Wheel | None = None
    tree: SourceTree | None = None

    @property
    def omitted_paths(self) -> tuple[OmittedPath, ...]:
        return self.tree.omitted_paths if self.tree else ()


@accept_deprecated_arguments(compat.convert_sub_manager_args)
class DeploymentManager:
    """Deploys projects to the configured nodes. Pass ``context`` to share connections with other managers.

    A failure on a node is returned in that node's result. A deployment does not restart Ray. A new release takes effect
    when Ray is next restarted.

    A ``project`` argument is a project directory or a wheel, and defaults to ``deploy.project``. The packages in
    ``deploy.requirements`` are deployed too, even if there is no project. ``wait`` is the number of seconds to wait for
    another operation to end.
    """

    def __init__(self, config_manager: ConfigManager | None = None, *, context: ClusterContext | None = None) -> None:
        self._context = context or ClusterContext.of(config_manager)
        self.config = self._context.config.file
        self._node_deployer = NodeDeployer(self._context.pool)

    def create_deployment_package(
        self, project: str | Path | None = None, platform: NodePlatform | None = None
    ) -> Package:
        """Build the project, fetch its dependencies, verify their checksums, and return them as one package.

        ``platform`` defaults to the platform of the head. Raises DeploymentError. Raises SshError or NodeError if the
        head has to be queried and does not respond.
        """
        built_project = self._build_project(project)
        head = get_head_node(self._context.config.load())
        return self._build_package(
            built_project, platform or NodePlatform.of(self._node_deployer.query_python_info(head))
        )

    def platforms(self) -> set[NodePlatform]:
        """Return the distinct platforms of the head and all workers. Raises SshError or NodeError."""
        return {NodePlatform.of(self._node_deployer.query_python_info(node)) for node in self._select_nodes(None)}

    def fetch(self, platform: NodePlatform) -> list[Path]:
        """Download the project's dependencies to the cache, so that a later deployment needs no package index.

        Returns the wheels that nodes of the given platform need. No node is contacted. Raises DeploymentError.
        """
        return self._fetch_required_wheels(self._fit_project(self._build_project(None), platform), platform, [])

    @accept_deprecated_positional("names")
    def deploy(
        self,
        *,
        names: Sequence[str] | None = None,
        project: str | Path | None = None,
        dry_run: bool = False,
        wait: float = 0.0,
    ) -> OperationResult:
        """Deploy to all nodes, or to the named nodes, in parallel. A node that fails keeps its old release.

        The ``details`` of each node's result include ``release``, ``previous``, ``unchanged``, ``files_sent``,
        ``files_skipped``, ``bytes_sent``, ``restart_needed`` and ``left_out``. ``left_out`` lists the omitted files and
        the reasons. It does not list files that match ``deploy.exclude``. With ``dry_run``, nothing is changed and the
        details describe what would be sent.

        Raises ClusterBusyError or ConfigError. Raises NodeError for an unknown node name.
        """
        validate_operation_options(names=names, wait=wait, dry_run=dry_run)
        self._select_nodes(names)  # a wrong name is reported at once, not after the wait
        return self._deploy(lambda: self._select_nodes(names), project, dry_run, wait, names or ())

    @accept_deprecated_positional("wait")
    def deploy_to_worker(self, host: str, port: int = 22, *, wait: float = 0.0) -> bool:
        """Deploy to one worker, which need not be in the configuration.

        Returns False on failure, and records the reason in the journal.
        """
        return self.deploy_to([make_worker(host, port)], wait=wait).success

    @accept_deprecated_positional("wait")
    def deploy_to(
        self, workers: Sequence[Worker], *, wait: float = 0.0, project: str | Path | None = None
    ) -> OperationResult:
        """Deploy to the given workers in parallel. They need not be in the configuration."""
        validate_operation_options(wait=wait)
        return self._deploy(lambda: resolve_worker_nodes(self._context.config.load(), workers), project, False, wait)

    @accept_deprecated_positional("wait")
    def deploy_to_all_workers(self, *, wait: float = 0.0) -> tuple[int, int]:
        """Deploy to all workers in parallel. Returns the number of successes and the number of workers."""
        validate_operation_options(wait=wait)
        result = self._deploy(lambda: self._select_nodes(None)[1:], None, False, wait)
        return sum(node.success for node in result.nodes), len(self._context.config.load().workers)

    @accept_deprecated_positional("names", "wait")
    def rollback(self, *, names: Sequence[str] | None = None, wait: float = 0.0) -> OperationResult:
        """Restore the previous release on all nodes, or on the named nodes. Each node tests that release first.

        Each node goes back one release. If a deployment failed on some nodes, they still have their old release. To
        undo that deployment, name only the nodes where it succeeded. Repeating an interrupted rollback skips the nodes
        that are already done.
        """
        validate_operation_options(names=names, wait=wait)
        self._select_nodes(names)

        def roll_back_nodes() -> list[OperationResult]:
            timeout = self._context.config.load().deploy.timeout
            roll_back_node = partial(
                self._node_deployer.rollback, timeout=timeout, operation_id=self._context.coordinator.operation_id
            )
            results = run_on_nodes(
                self._context,
                self._select_nodes(names),
                roll_back_node,
                running_phase="rolling back",
                success_phase="rolled back",
            )
            failed_names = [node.name for node in results if not node.success]
            retry_hint = (
                f"to try again, name only {', '.join(failed_names)}: the others would roll back one more release"
            )
            return [
                OperationResult("roll back", results, error=retry_hint if 0 < len(failed_names) < len(results) else "")
            ]

        operation = Operation(Kind.DEPLOY, "roll back", ("deploy", "--rollback", *sorted(names or ())))
        return self._context.operations.run(operation, roll_back_nodes, wait=wait)

    def close(self) -> None:
        self._context.close()

    def _deploy(
        self,
        get_nodes: Callable[[], list[RayNode]],
        project: str | Path | None,
        dry_run: bool,
        wait: float,
        node_names: Sequence[str] = (),
    ) -> OperationResult:
        if dry_run:
            self._context.coordinator.fetch_shared_config()
        cli_arguments = ("deploy", *(("--project", str(Path(project).absolute())) if project else ()), *node_names)
        operation = Operation(Kind.DEPLOY, "plan deployment" if dry_run else "deploy", cli_arguments)
        return self._context.operations.run(
            operation, lambda: self._install_and_deploy(get_nodes, project, dry_run), wait=wait, dry_run=dry_run
        )

    def _install_and_deploy(
        self, get_nodes: Callable[[], list[RayNode]], project: str | Path | None, dry_run: bool
    ) -> tuple[NodeResult, ...]:
        shared_config = self._context.config
        if (
            dry_run
            or not shared_config.load().uses_managed_environment
            or shared_config.candidate_environment is not None
        ):
            return self._deploy_to_nodes(get_nodes(), project, dry_run)
        installer = Installer(self._context)
        results = {result.name: result for result in installer.install_current_environment(get_nodes())}
        nodes_with_environment = [node for node in get_nodes() if node.name not in results]
        results |= {result.name: result for result in self._deploy_to_nodes(nodes_with_environment, project, dry_run)}
        installer.activate_environment(nodes_with_environment)
        return tuple(results[node.name] for node in get_nodes())

    def _deploy_to_nodes(
        self, nodes: Sequence[RayNode], project: str | Path | None, dry_run: bool
    ) -> tuple[NodeResult, ...]:
        config = self._context.config.load()
        self._context.report(CONTROLLER_PROGRESS_LABEL, "packaging")
        built_project = self._build_project(project)
        head = get_head_node(config)
        nodes_to_connect = {node.name: node for node in (head, *nodes)}
        timeout = config.deploy.timeout
        with ExitStack() as session_stack:

            def open_session(node: RayNode) -> tuple[NodeSession[DeployResponse], NodePlatform]:
                session = self._node_deployer.open_session(
                    node, releases_to_keep=config.deploy.keep, timeout=timeout, dry_run=dry_run
                )
                return session_stack.enter_context(session), NodePlatform.of(session.wait_for_python_info())

            open_results_by_node = {
                node.name: item
                for node, item in map_in_parallel(nodes_to_connect.values(), open_session, config.ssh.max_connections)
            }
            platforms = {item[1] for item in open_results_by_node.values() if not isinstance(item, SageError)}
            package_or_error_by_platform = {
                platform: self._try_build_package(built_project, platform) for platform in platforms
            }
            source = project or config.deploy.project
            packages = [] if dry_run else package_or_error_by_platform.values()
            self._context.journal.record(
                "package",
                wheel=built_project.wheel.path.name if built_project.wheel else "",
                left_out=[item.path for item in built_project.omitted_paths],
                project=str(Path(source).absolute()) if source else "",
                configured=config.deploy.project or "",
                releases=[package.name for package in packages if isinstance(package, Package)],
            )
            config_data = self._context.config.load_as_dict()

            def deploy_to_node(node: RayNode) -> Mapping[str, object]:
                node_open_result, head_open_result = open_results_by_node[node.name], open_results_by_node[head.name]
                if isinstance(node_open_result, SageError):
                    raise node_open_result
                session, node_platform = node_open_result
                if not isinstance(head_open_result, SageError):
                    check_versions_match_head(node.name, node_platform, head.name, head_open_result[1])
                package = package_or_error_by_platform[node_platform]
                if isinstance(package, DeploymentError):
                    where = ": ".join(filter(None, (node.name, package.where)))
                    raise NodeError(package.what, where=where, fix=package.fix)
                result = self._node_deployer.deploy(
                    session,
                    package.with_text_file(NODE_CONFIG_FILE_NAME, render_node_config(config_data, node)),
                    timeout=timeout,
                    report=partial(self._context.report, node.name),
                    dry_run=dry_run,
                )
                omitted_paths = (entry for entry in package.left_out if entry.reason != DEPLOY_EXCLUDE_REASON)
                return {**result, "left_out": list(summarize_omitted_paths(omitted_paths))}

            return run_on_nodes(
                self._context,
                nodes,
                deploy_to_node,
                running_phase="deploying",
                success_phase="planned" if dry_run else "deployed",
            )

    def _try_build_package(self, project: _Project, platform: NodePlatform) -> Package | DeploymentError:
        try:
            return self._build_package(project, platform)
        except DeploymentError as error:
            return error

    def _build_project(self, project: str | Path | None) -> _Project:
        settings = self._context.config.load().deploy
        project_path = project or settings.project
        if not project_path and settings.requirements:
            return _Project()
        if not project_path:
            raise DeploymentError(
                "no project is named",
                where=str(self._context.config.path),
                fix="set deploy.project, or use --project PATH",
            )
        path = Path(project_path).absolute()
        if path.suffix == ".whl":
            return _Project(read_wheel(path))
        tree = read_source_tree(path, settings.exclude, self.config)
        if should_deploy_without_build(path):
            return _Project(wrap_directory_as_wheel(tree), tree)
        return _Project(read_cached_wheel(self._open_wheel_cache([]).build(tree)), tree)

    def _fit_project(self, project: _Project, platform: NodePlatform) -> _Project:
        """Return the project with a wheel that runs on the platform. The node's import test checks its C library."""
        if (
            not (project.wheel and project.tree)
            or project.wheel.path.is_dir()
            or platform.choose_wheel([project.wheel.path.name])
        ):
            return project
        path = build_for_platform(partial(self._open_wheel_cache([]).build, project.tree), platform, check_libc=False)
        return replace(project, wheel=read_cached_wheel(path))

    def _build_package(self, project: _Project, platform: NodePlatform) -> Package:
        project, omitted_paths = self._fit_project(project, platform), list(project.omitted_paths)
        dependencies = [
            read_cached_wheel(path) for path in self._fetch_required_wheels(project, platform, omitted_paths)
        ]
        return make_package(project.wheel, dependencies, tuple(omitted_paths))

    def _fetch_required_wheels(
        self, project: _Project, platform: NodePlatform, omitted_paths: list[OmittedPath]
    ) -> list[Path]:
        """Return the wheels of all dependencies. What is omitted from local ones is added to ``omitted_paths``."""
        config, wheel = self._context.config.load(), project.wheel
        entries = config.deploy.requirements
        if project.tree and wheel:
            file = find_dependency_file(project.tree.root)
            entries, wheel = (*entries, *map(str, filter(None, [file]))), None if file or wheel.path.is_dir() else wheel
            named_paths = {Path(entry).expanduser().resolve() for entry in entries}
            if (unread := project.tree.root / "requirements.txt").is_file() and unread.resolve() not in named_paths:
                omitted_paths.append(OmittedPath(unread.name, UNREAD_REQUIREMENTS_REASON))
        requirements = read_requirements(entries)
        own_url = project.tree.root.as_uri() if project.tree else ""  # from "-e ." in a requirements file
        requirements = replace(requirements, sources=tuple(url for url in requirements.sources if url != own_url))
        if not (wheel or requirements.specifiers or requirements.sources or requirements.projects):
            return []
        fetch = partial(self._open_wheel_cache(omitted_paths).fetch_dependencies, wheel)
        try:
            return fetch(platform, requirements)
        except DeploymentError:
            if not config.environment_name:
                raise
        # The user chose only Ray's version for a managed environment, so any version that Ray allows will do.
        platform = replace(platform, installed=(("ray", platform.ray),))
        requirements = replace(requirements, specifiers=(*requirements.specifiers, "ray[default]"))
        if serve_constraints := get_ray_serve_constraints(platform.ray):
            with suppress(DeploymentError):  # a project that does not use Serve may need what these exclude
                return fetch(platform, replace(requirements, constraints=requirements.constraints + serve_constraints))
        return fetch(platform, requirements)

    def _open_wheel_cache(self, omitted_paths: list[OmittedPath]) -> WheelCache:
        settings = self._context.config.load().deploy

        def read_tree(root: Path) -> SourceTree:
            tree = read_source_tree(root, settings.exclude, self.config)
            omitted_paths.extend(replace(entry, path=f"{root.name}/{entry.path}") for entry in tree.omitted_paths)
            return tree

        wheels_dir = Path(settings.wheels).absolute() if settings.wheels else None
        report = partial(self._context.report, CONTROLLER_PROGRESS_LABEL)
        return WheelCache(Path(settings.cache), wheels_dir, settings.replaceable, read_tree, report)

    def _select_nodes(self, names: Sequence[str] | None) -> list[RayNode]:
        config = self._context.config.load()
        nodes_by_name = {node.name: node for node in (get_head_node(config), *get_worker_nodes(config))}
        unknown_names = [name for name in names or () if name not in nodes_by_name]
        if unknown_names:
            raise NodeError(
                f"no node {', '.join(unknown_names)} in the configuration",
                where=str(self._context.config.path),
                fix=f"the nodes are: {', '.join(nodes_by_name)}",
            )
        return list(nodes_by_name.values()) if names is None else [nodes_by_name[name] for name in dict.fromkeys(names)]
