"""A listener for finding ineffective tests: those that pass even if the tested action does nothing.

During each `When` step, cluster operations do nothing but still report success. A good test should then fail.
"""

from __future__ import annotations

import os

from robot import result, running

IDEMPOTENT_TAG = "idempotent"
"""The tag of tests whose operation is expected to change nothing."""
NO_OP_MODE_ENV_VAR = "SAGE_IDLE"
"""The environment variable that makes the cluster managers in `sage_test.running.negative_control` do nothing."""


class NoOpWhenStepListener:
    """Disables cluster operations during each `When` step and the `And` steps that follow it.

    A test that still passes does not really check its action. Two kinds of test are skipped: those without a `When`
    step, and those tagged ``idempotent``, whose action is meant to change nothing.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def start_test(self, data: running.TestCase, _result: result.TestCase) -> None:
        """Skip the test if it is tagged ``idempotent`` or has no `When` step."""
        if IDEMPOTENT_TAG in data.tags:
            skip_reason = "nothing has to happen in it"
        elif not any(_get_gherkin_prefix(step) == "when" for step in data.body):
            skip_reason = "it has no step that begins with When"
        else:
            return
        data.body.clear()
        data.body.create_keyword("Skip", args=[skip_reason])

    def start_keyword(self, data: running.Keyword, _result: result.Keyword) -> None:
        """Disable cluster operations at a `When` step, and enable them again at a `Given` or `Then` step.

        Operations are always enabled during a teardown, which needs them to clean up.
        """
        if isinstance(data.parent, running.TestCase):
            prefix = "then" if data.type == data.TEARDOWN else _get_gherkin_prefix(data)
            if prefix in {"given", "when", "then"}:
                self._set_operations_disabled(prefix == "when")

    def end_test(self, _data: running.TestCase, _result: result.TestCase) -> None:
        """Enable cluster operations again for the next test."""
        self._set_operations_disabled(False)

    def _set_operations_disabled(self, should_disable: bool) -> None:
        if should_disable:
            os.environ[NO_OP_MODE_ENV_VAR] = "yes"
        else:
            os.environ.pop(NO_OP_MODE_ENV_VAR, None)


def _get_gherkin_prefix(step: object) -> str:
    return str(getattr(step, "name", None) or "").partition(" ")[0].lower()
