"""Keep a lab warm: leave Ray and Serve running for the next application, and hide them from any other suite."""

from __future__ import annotations

from robot.api import logger

from sage_apps.session import ApplicationSession
from sage_apps.staging.leftovers import clear_nodes, clear_ray
from sage_apps.staging.warm_cluster import stop_warm_cluster, take_over_warm_cluster
from sage_apps.warm_lab import IDLE_MINUTES, WarmLab, announce
from sage_cluster import SageError
from sage_harness.labs.keep_lab import format_lab_removal_command
from sage_harness.steps.health import await_healthy
from sage_harness.steps.operations import ensure_cluster_running
from sage_lab import LabError
from sage_lab.faults import heal_all

APPLICATION_SETUP_KEYWORDS = frozenset(
    {
        "bring_the_lab_up",
        "configure",
        "the_cluster_is_running",
        "get_setting",
        "heal_every_fault",
        "install_requirements",
        "save_the_configuration",
        "serve_application",
        "show_the_timeline",
        "start_dependency",
        "submit_job",
        "tear_down_the_lab",
    }
)
"""The keywords that take a kept cluster over, or cannot tell it from a new one."""


def prepare_for_keyword(session: ApplicationSession, method_name: str) -> None:
    """Give a keyword the cluster that it would find in a cold run, unless an application is using the kept one."""
    context = session.context
    if method_name == "the_cluster_is_running":
        take_over_warm_cluster(session)
    if not (warm := session.warm) or method_name in APPLICATION_SETUP_KEYWORDS:
        return
    was_started = bool(warm.own_package_settings)
    if was_started and method_name == "supervisor_should_see_all_nodes_running":
        return
    stop_warm_cluster(session, f"'{method_name.replace('_', ' ').title()}' comes before any application")
    if was_started:
        last_result = context.last_result  # this start is not the keyword's operation
        ensure_cluster_running(context)
        await_healthy(context)
        context.last_result = last_result


def keep_cluster(session: ApplicationSession, warm: WarmLab) -> bool:
    """Empty the cluster of a suite that has ended, and leave it running. Return False if it has to be stopped."""
    context = session.context
    is_for_applications = (warm.has_application or warm.own_package_settings) and hasattr(context.cluster, "operations")
    warm.has_application, warm.own_package_settings = False, None
    if warm.record.config:  # this suite has not touched it
        context.lab.config_path.write_text(warm.record.config, encoding="utf-8")
        return True
    try:
        heal_all(context.lab)
        if session.secret_erasers:
            announce("warm lab: stopping Ray, because it may hold the application's secrets")
        elif is_for_applications and context.cluster.status_cluster().head_running:
            if not (context.is_supervised and context.supervision.is_running()):
                ensure_cluster_running(context)
            await_healthy(context)
            context.stop_supervisor()
            clear_ray(session, "all")
            warm.record.config = context.lab.config_path.read_text(encoding="utf-8")
            return True
    except (AssertionError, LabError, SageError) as error:
        logger.warn(f"Ray is not kept for the next run: {error}")
    warm.record.packages = warm.record.serve = ""
    return False


def leave_warm_lab(session: ApplicationSession, warm: WarmLab) -> None:
    """Clear the nodes and detach from the lab. Remove the lab if it cannot be cleared."""
    context = session.context
    lab, is_clear = context.lab, False
    try:
        # A setup or a stop that failed has reported its reason.
        if warm.record.own_files and (warm.record.config or not context.cluster.status_cluster().head_running):
            clear_nodes(context, warm.record.own_files)
            warm.save(lab.directory)
            is_clear = True
    except (AssertionError, LabError, SageError, OSError) as error:
        logger.warn(f"the lab {lab.name} is not kept warm: {error}")
    finally:
        context.detach_lab(keep_cluster_running=True)
        if is_clear:
            announce(
                f"the lab stays warm until it is unused for {IDLE_MINUTES} minutes; "
                f"to remove it now: {format_lab_removal_command(lab.name)}"
            )
        else:
            lab.down()
        warm.claim.release()
