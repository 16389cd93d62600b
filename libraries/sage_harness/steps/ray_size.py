"""Gives each test of a slow lab the Ray that it needs: a minimal one if it has the tag, and else the suite's.

On an emulated head, the dashboard and the other optional servers take most of the CPU even when they are idle.
"""

from __future__ import annotations

from functools import partial

from robot import running
from robot.api import TypeInfo, logger
from robot.libraries.BuiltIn import BuiltIn

from sage_cluster.coordination.membership import Membership
from sage_harness.blame import make_operation_error
from sage_harness.context import Context
from sage_harness.gaps import MINIMAL_RAY_TAG
from sage_harness.settings import lean_ray
from sage_harness.steps.health import await_all_reported_running
from sage_harness.waiting import scale_seconds

MIN_SLOWDOWN = 2.0
"""The slowdown from which the tag applies. A busy host gives containers a little over 1."""


def may_reduce_ray(context: Context) -> bool:
    """Return whether the run allows less than a full Ray. Raises ValueError for a wrong ``FULL_RAY``."""
    value = BuiltIn().get_variable_value("${FULL RAY}", "false") if BuiltIn().robot_running else "false"
    is_full_requested = TypeInfo.from_type(bool).convert(value)
    if not isinstance(is_full_requested, bool):
        raise ValueError(f"FULL_RAY was '{value}', should be true or false")  # noqa: TRY004 - Robot passes other text on
    return not is_full_requested and hasattr(context.cluster, "operations")  # other managers lack the settings


def needs_other_ray(context: Context) -> bool:
    """Return whether the running test needs another Ray than the configured one."""
    robot = running.EXECUTION_CONTEXTS.current
    return bool(robot and robot.test and context.has_lab) and _wants_minimal_ray(context) != bool(context.minimal_ray)


def switch_ray(context: Context) -> None:
    """Configure the Ray that the running test needs, and restart a running cluster. Raises AssertionError."""
    configure_ray(context)
    if Membership(context.lab.config_path).read_wanted_nodes():
        if not (result := context.cluster.restart_cluster()).success:
            raise make_operation_error(f"the test needs another Ray, but its start failed:\n{result.message}", result)
        if context.is_supervised:
            await_all_reported_running(context)


def configure_ray(context: Context) -> None:
    """Configure the Ray that the running test needs or, in a suite's setup, its first test."""
    config = context.cluster.config
    if context.minimal_ray and not _wants_minimal_ray(context):
        logger.info(f"this test has no tag '{MINIMAL_RAY_TAG}', so it gets the suite's Ray")
        changes, context.minimal_ray = context.minimal_ray, {}
        # A key that the suite has set since then keeps its value.
        context.configure_for_suite({key: own for key, (own, ours) in changes.items() if config.get(key) == ours})
    elif not context.minimal_ray and _wants_minimal_ray(context):
        logger.info(f"the lab is slow, so tests with the tag '{MINIMAL_RAY_TAG}' get Ray without its optional servers")
        with context.cleanups.use_outermost_suite_scope():
            for node in context.lab.nodes:
                context.cleanups.add(partial(node.run, ["sh", "-c", lean_ray.MINIMAL_REMOVE_SCRIPT]))
                node.run(["sh", "-c", lean_ray.MINIMAL_INSTALL_SCRIPT])
        settings = lean_ray.make_minimal_settings(config)
        context.minimal_ray = {key: (config.get(key), value) for key, value in settings.items()}
        context.configure_for_suite(settings)


def _wants_minimal_ray(context: Context) -> bool:
    if scale_seconds(1) < MIN_SLOWDOWN or not (robot := running.EXECUTION_CONTEXTS.current):
        return False
    test = robot.test or next(iter(robot.steps[0][0].parent.all_tests), None)
    return bool(test and MINIMAL_RAY_TAG in test.tags) and may_reduce_ray(context)
