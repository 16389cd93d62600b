"""Take over the cluster of a warm lab, or stop it.

A suite states its settings step by step, and its packages last. So the settings are compared when the suite first
needs a cluster, and the kept packages stay until an application names its own.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import reduce
from operator import getitem

from sage_apps.session import ApplicationSession
from sage_apps.warm_lab import announce
from sage_cluster.config_manager import parse_config
from sage_harness.blame import make_operation_error
from sage_harness.context import Context
from sage_harness.steps.handover import can_take_over_cluster
from sage_harness.waiting import scale_seconds

PACKAGE_KEYS = ("deploy.requirements", "deploy.replaceable", "deploy.timeout", "head.sage_home", "worker.sage_home")
"""The configuration keys that an installation of requirements sets."""
LOCK_TIMEOUT_SECONDS = 60.0


def take_over_warm_cluster(session: ApplicationSession) -> None:
    """Use the kept cluster if it is healthy and has the suite's settings. Otherwise stop it."""
    context = session.context
    if not (warm := session.warm) or not warm.record.config:
        return
    config = context.cluster.config
    kept_config = parse_config(config.path, warm.record.config)[1].model_dump(mode="json")
    warm.own_package_settings = {key: config.get(key) for key in PACKAGE_KEYS}
    context.configure_for_suite({key: reduce(getitem, key.split("."), kept_config) for key in PACKAGE_KEYS})
    if config.load().model_dump(mode="json") != kept_config:
        stop_warm_cluster(session, "the cluster's settings have changed")
    elif not can_take_over_cluster(context):
        stop_warm_cluster(session, "the cluster is not as the last run left it")
    else:
        warm.record.config = ""
        announce("warm start: Ray is still running")


def stop_warm_cluster(session: ApplicationSession, reason: str) -> None:
    """Stop a kept cluster that no application has used yet. Raises AssertionError if the stop fails."""
    context = session.context
    if not (warm := session.warm) or not (warm.record.config or warm.own_package_settings):
        return
    announce(f"warm lab: stopping Ray, because {reason}")
    with _use_config(context, warm.record.config or context.lab.config_path.read_text(encoding="utf-8")):
        result = context.cluster.stop_cluster(force=True, wait=scale_seconds(LOCK_TIMEOUT_SECONDS))
    if not result.success:
        raise make_operation_error(f"'{result.operation}' failed:\n{result.message}", result)
    context.configure_for_suite(warm.own_package_settings or {})
    warm.own_package_settings = None
    warm.record.config = warm.record.packages = warm.record.serve = ""


@contextmanager
def _use_config(context: Context, text: str) -> Iterator[None]:
    path = context.lab.config_path
    original = path.read_bytes()
    path.write_text(text, encoding="utf-8")
    try:
        yield
    finally:
        path.write_bytes(original)
