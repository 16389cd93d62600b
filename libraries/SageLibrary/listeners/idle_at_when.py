"""A suite's negative control: during `When` steps, operations do nothing but report success."""

from __future__ import annotations

import os

from robot import result, running

NOTHING_TO_DO = "idempotent"
"""The tag of tests whose operation is expected to change nothing."""
IDLE = "SAGE_IDLE"
"""The environment variable that disables the managers of `sage_test.running.negative_control`."""


class IdleAtWhen:
    """Sets IDLE during each `When` step and its `And` steps. Skips tests for which this proves nothing."""

    ROBOT_LISTENER_API_VERSION = 3

    def start_test(self, data: running.TestCase, _result: result.TestCase) -> None:
        """Skip a test that is idempotent or has no `When` step."""
        if NOTHING_TO_DO in data.tags:
            reason = "nothing has to happen in it"
        elif not any(_prefix_of(step) == "when" for step in data.body):
            reason = "it has no step that begins with When"
        else:
            return
        data.body.clear()
        data.body.create_keyword("Skip", args=[reason])

    def start_keyword(self, data: running.Keyword, _result: result.Keyword) -> None:
        """Set or clear IDLE at Given, When and Then. Always clear it for a teardown, which needs working managers."""
        if isinstance(data.parent, running.TestCase):
            prefix = "then" if data.type == data.TEARDOWN else _prefix_of(data)
            if prefix in {"given", "when", "then"}:
                self._set_idle(prefix == "when")

    def end_test(self, _data: running.TestCase, _result: result.TestCase) -> None:
        """Clear IDLE for the next test."""
        self._set_idle(False)

    def _set_idle(self, idle: bool) -> None:
        if idle:
            os.environ[IDLE] = "yes"
        else:
            os.environ.pop(IDLE, None)


def _prefix_of(step: object) -> str:
    return str(getattr(step, "name", None) or "").partition(" ")[0].lower()
