"""Installs Python packages on the nodes with the deployment manager."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Sequence
from typing import cast

from packaging.specifiers import SpecifierSet
from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn

from sage_apps.session import ApplicationSession
from sage_apps.spec.versions import (
    LAB_RAY_VERSION_ENV_VAR,
    OTHER_PYTHON_ADVICE,
    RAY_REQUIREMENT,
    REQUIRED_RAY_METADATA_KEY,
    describe_other_python,
    drop_test_tool_requirement,
    find_newest_ray_release,
    find_ray_requirement_of_dependency,
    find_tool_only_dependencies,
    get_allowed_ray_versions,
    get_extra_serve_constraints,
    get_supported_ray_versions,
    read_declared_requirements,
    unpin_ray_version,
)
from sage_apps.staging.warm_cluster import stop_warm_cluster, take_over_warm_cluster
from sage_apps.warm_lab import WarmLab, announce
from sage_cli import DISTRIBUTION
from sage_cluster.deployment.indexes import IndexSettings
from sage_cluster.deployment.platform import NodePlatform
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.errors import DeploymentError
from sage_harness.blame import make_operation_error
from sage_harness.context import Context
from sage_harness.steps.faults import CLUSTER_LOCK_TIMEOUT_SECONDS
from sage_harness.waiting import scale_seconds
from sage_lab import Lab
from sage_results.recording.advice import append_advice
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.verdict import ApplicationError, DeadlineError, InconclusiveError

REQUIREMENTS_KEY = "deploy.requirements"
REPLACEABLE_PACKAGES_KEY = "deploy.replaceable"
DEPLOY_TIMEOUT_SECONDS = 600.0
LOCAL_SOURCE_PATTERN = re.compile(
    r"""\b(path|directory|editable|git)\s*=\s*(?!["']\.["']|\s)|type = "(directory|file)"|find-links|\bfile:"""
)
"""Matches a source in a project or its lock whose files can change while the text stays."""
REQUIREMENTS_CONFLICT_PATTERN = re.compile(
    r"you require (\S+) and (\S+), we can conclude that your requirements are unsatisfiable"
)


def get_packages_directory(lab: Lab) -> str:
    """Return where application packages are installed on the nodes.

    The directory is separate from the user's deployed releases and from other labs, and is kept as a cache.
    """
    return f"{lab.node('head').sage_home}/applications"


def get_site_packages_directory(lab: Lab) -> str:
    """Return the import path of the installed application packages on the nodes."""
    return f"{get_packages_directory(lab)}/deploy/current/site"


def install_requirements(session: ApplicationSession, requirements: Sequence[str]) -> None:
    """Install packages on all nodes for the rest of the suite. Packages that the suite installed earlier are kept.

    If there are new packages, a running cluster is restarted. Raises ApplicationError if pip cannot resolve the
    requirements.
    """
    take_over_warm_cluster(session)
    if warm := session.warm:
        warm.has_application = True
        if warm.own_package_settings:
            configured = cast("Sequence[str]", warm.own_package_settings[REQUIREMENTS_KEY] or ())
            _replace_kept_packages(session, warm, list(dict.fromkeys([*configured, *requirements])))
            return
    configured_requirements = list(session.context.cluster.config.get(REQUIREMENTS_KEY) or ())
    already_requested = session.requested_packages.get(tuple(configured_requirements), configured_requirements)
    all_requirements = list(dict.fromkeys([*already_requested, *requirements]))
    if all_requirements == already_requested and (
        not all_requirements
        or session.context.cluster.config.get("head.sage_home") == get_packages_directory(session.context.lab)
    ):
        return
    _install(session, all_requirements)


def digest_requirements(entries: Sequence[str]) -> str:
    """Return a digest of the requirements, or an empty string if the same text could mean other packages."""
    requirements = read_declared_requirements(entries)
    lines = (*requirements.specifiers, *requirements.constraints, *requirements.options)
    files = [file for project in requirements.projects for file in (project.file, project.lockfile) if file]
    texts = [file.read_text(encoding="utf-8", errors="replace") for file in files]
    if requirements.sources or any("@" in line or "--find-links" in line for line in lines):
        return ""
    if any(map(LOCAL_SOURCE_PATTERN.search, texts)) or any(len(one.workspace) > 1 for one in requirements.projects):
        return ""
    settings = [project.uv_settings for project in requirements.projects]
    variables = sorted(item for item in os.environ.items() if item[0].startswith(("PIP_", "UV_")))
    return hashlib.sha256(repr((list(entries), requirements, variables, *texts, *settings)).encode()).hexdigest()


def _replace_kept_packages(session: ApplicationSession, warm: WarmLab, requirements: list[str]) -> None:
    """Give a kept cluster exactly these requirements, so that no package of an earlier run hides a missing one."""
    kept_requirements = tuple(session.context.cluster.config.get(REQUIREMENTS_KEY) or ())
    if not requirements:
        if kept_requirements:
            stop_warm_cluster(session, "the requirements have changed")
    elif warm.record.packages and warm.record.packages == digest_requirements(requirements):
        session.context.allow_disk_growth()
        session.requested_packages[kept_requirements] = requirements
    else:
        _install(session, requirements)
    warm.own_package_settings = None


def _install(session: ApplicationSession, all_requirements: list[str]) -> None:
    context = session.context
    configured_requirements = list(context.cluster.config.get(REQUIREMENTS_KEY) or ())
    if session.warm:
        session.warm.record.packages = ""
    old_sage_home_settings = {key: context.cluster.config.get(key) for key in ("head.sage_home", "worker.sage_home")}
    old_replaceable_packages = context.cluster.config.get(REPLACEABLE_PACKAGES_KEY) or None
    logger.info(f"{KEYWORD_PROGRESS_PREFIX}installing the requirements")
    deployment = context.deployment
    context.allow_disk_growth()
    context.configure_for_suite(
        {
            REQUIREMENTS_KEY: all_requirements,
            **dict.fromkeys(old_sage_home_settings, get_packages_directory(context.lab)),
            "deploy.timeout": scale_seconds(DEPLOY_TIMEOUT_SECONDS),
        }
    )
    try:
        platforms = list(deployment.platforms())
        parsed_requirements, ray_release = read_declared_requirements(all_requirements), platforms[0].ray
        _check_python(parsed_requirements, platforms[0].python)
        adapted_requirements = _adapt_to_ray_release(drop_test_tool_requirement(parsed_requirements), ray_release)
        requirements_to_install = (
            all_requirements
            if adapted_requirements == parsed_requirements
            else [_write_requirements_file(context, adapted_requirements)]
        )
        _resolve_and_download_wheels(
            context,
            [*requirements_to_install, *get_extra_serve_constraints(parsed_requirements, ray_release)],
            platforms,
        )
        _deploy_packages_and_restart_cluster(session)
    except BaseException:
        context.configure_for_suite(
            {
                REQUIREMENTS_KEY: configured_requirements,
                REPLACEABLE_PACKAGES_KEY: old_replaceable_packages,
                **old_sage_home_settings,
            }
        )
        raise
    session.requested_packages[tuple(context.cluster.config.get(REQUIREMENTS_KEY))] = all_requirements
    if session.warm:
        session.warm.record.packages = digest_requirements(all_requirements)


def _check_python(requirements: Requirements, python: str) -> None:
    """Raise InconclusiveError if the application needs another Python than the nodes have, which is not its fault."""
    if problem := describe_other_python(requirements, python):
        raise InconclusiveError(append_advice(problem, f"{OTHER_PYTHON_ADVICE}, or use machines that have one"))


def _adapt_to_ray_release(requirements: Requirements, release: str) -> Requirements:
    """Check that the requirements allow the Ray release on the nodes, and return the requirements to install.

    Raises InconclusiveError if they exclude that release. However, if the user chose the release with SAGE_LAB_RAY,
    their constraint on Ray's version is dropped and no error is raised.
    """
    if not release or (allowed_versions := get_allowed_ray_versions(requirements)).contains(release, prereleases=True):
        return requirements
    if not os.environ.get(LAB_RAY_VERSION_ENV_VAR):
        raise make_other_release_error(allowed_versions, release)
    logger.warn(f"{LAB_RAY_VERSION_ENV_VAR} overrides the application's requirement ray{allowed_versions}")
    return unpin_ray_version(requirements)


def make_other_release_error(required_versions: SpecifierSet, lab_release: str) -> InconclusiveError:
    """Return the error for an application that needs another Ray than the lab has, which is no fault of its own.

    The release that would fit is also recorded in the run's metadata, for `sage-test try` to start again with.
    """
    problem = f"the application requires ray{required_versions}, but the lab has {lab_release}"
    try:
        release = find_newest_ray_release(required_versions)
    except ValueError:
        advice = f"only ray{get_supported_ray_versions()} is supported: use a release of that package which allows one"
    else:
        advice = (
            f"use a container lab with {LAB_RAY_VERSION_ENV_VAR}={release}, or install that release on the machines"
        )
        if BuiltIn().robot_running:
            BuiltIn().set_suite_metadata(REQUIRED_RAY_METADATA_KEY, release, top=True)
    return InconclusiveError(append_advice(problem, advice))


def _write_requirements_file(context: Context, requirements: Requirements) -> str:
    """Write a requirements file into the lab's directory, and return its path.

    Raises ApplicationError if a project has package sources of its own, which such a file would lose.
    """
    for project in requirements.projects:
        settings = IndexSettings.read(None).with_options(requirements.options)
        locks_own_index = not all(map(settings.covers_index, project.list_locked_indexes()))
        if project.tool == "pylock" or project.own_sources or project.has_own_indexes or locks_own_index:
            file = project.lockfile if locks_own_index else project.file
            raise ApplicationError(
                append_advice(
                    f"{file} has package sources of its own, so its Ray release and its dependency on "
                    f"{DISTRIBUTION} cannot be overridden",
                    "change them in the project, or name the packages in requirements=",
                )
            )
    digest = hashlib.sha256(repr(requirements).encode()).hexdigest()[:12]
    requirements_file, constraints_file = (
        context.lab.directory / f"{kind}-{digest}.txt" for kind in ("requirements", "constraints")
    )
    constraints_file.write_text("\n".join(requirements.constraints), encoding="utf-8")
    requirements_file.touch(0o600)  # an index's URL may have a password
    requirements_file.write_text(
        "\n".join(
            [*requirements.options, f"-c {constraints_file.name}", *requirements.specifiers, *requirements.sources]
        ),
        encoding="utf-8",
    )
    return str(requirements_file)


def _resolve_and_download_wheels(context: Context, specifiers: list[str], platforms: Sequence[NodePlatform]) -> None:
    """Resolve the requirements, and download their wheels.

    The first attempt keeps the installed versions of Ray's dependencies. If it fails, a second attempt allows any
    versions that are compatible with Ray.
    """
    installed_packages = {name for platform in platforms for name, _ in platform.installed}
    for requirements, replaceable_packages in (
        (specifiers, installed_packages & find_tool_only_dependencies()),
        ([*specifiers, RAY_REQUIREMENT], installed_packages),
    ):
        context.configure_for_suite(
            {
                REQUIREMENTS_KEY: list(dict.fromkeys(requirements)),
                REPLACEABLE_PACKAGES_KEY: sorted(replaceable_packages),
            }
        )
        try:
            for platform in platforms:
                wheels = context.deployment.fetch(platform)
                logger.info(
                    f"packages for Python {platform.python}: {', '.join(wheel.name for wheel in wheels) or 'none'}"
                )
        except DeploymentError as error:
            resolver_message, fix = error.what, error.fix
        else:
            return
    if versions := find_ray_requirement_of_dependency(resolver_message, platforms[0].ray):
        raise make_other_release_error(versions, platforms[0].ray)
    if fix and "deploy." not in fix:  # a suite's author cannot set the managers' keys
        resolver_message = append_advice(resolver_message, fix)
    raise make_requirements_error(resolver_message, platforms[0].python)


def make_requirements_error(problem: str, python_version: str) -> ApplicationError:
    """Convert the package resolver's error message to an ApplicationError that suggests a fix.

    If two requirements conflict, the new error names them in its first line. The resolver (uv) names them only after a
    long explanation.
    """
    if conflict := REQUIREMENTS_CONFLICT_PATTERN.search(" ".join(problem.split())):
        problem = f"{conflict[1]} conflicts with {conflict[2]}\n{problem}"
        advice = "relax one of these two requirements"
    else:
        advice = f"name packages that have wheels for Python {python_version} in requirements="
    message = f"the application's requirements cannot be installed: {problem}"
    return ApplicationError(
        append_advice(message, advice, *[f"choose another Ray with {LAB_RAY_VERSION_ENV_VAR}"] * ("ray==" in problem))
    )


def _deploy_packages_and_restart_cluster(session: ApplicationSession) -> None:
    """Deploy the packages. Restart a running cluster that has others: Ray sees new packages only after a restart."""
    context = session.context
    result = context.deployment.deploy(wait=scale_seconds(CLUSTER_LOCK_TIMEOUT_SECONDS))
    needs_restart = any(node.details.get("restart_needed", True) for node in result.nodes)
    if result.success and needs_restart and context.cluster.status_cluster().head_running:
        if session.warm:
            session.warm.record.serve = ""
            announce("warm lab: restarting Ray, because the requirements have changed")
        result = context.cluster.restart_cluster(wait=scale_seconds(CLUSTER_LOCK_TIMEOUT_SECONDS))
    if not result.success:
        error = make_operation_error(f"'{result.operation}' failed:\n{result.message}", result)
        if isinstance(error, DeadlineError):  # a starved lab can explain it
            raise error
        raise InconclusiveError(f"the application never ran, because {error}") from error
