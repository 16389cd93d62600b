"""The negative control of a suite: at each `When`, operations of the managers do nothing and say that they worked."""

from __future__ import annotations

import os

from robot import result, running

NOTHING_TO_DO = "idempotent"
"""The tag of tests in which nothing has to happen, as all has happened before."""
IDLE = "SAGE_IDLE"
"""Set in the environment while the managers are to do nothing; `sage_test.running.negative_control` has these."""


class IdleAtWhen:
    """Sets IDLE during each `When` and the `And`s after it, and skips tests in which that shows nothing."""

    ROBOT_LISTENER_API_VERSION = 3

    def start_test(self, data: running.TestCase, _result: result.TestCase) -> None:
        """Leave out a test that does nothing to judge."""
        if NOTHING_TO_DO in data.tags:
            reason = "nothing has to happen in it"
        elif not any(_word_of(step) == "when" for step in data.body):
            reason = "it has no step that begins with When"
        else:
            return
        data.body.clear()
        data.body.create_keyword("Skip", args=[reason])

    def start_keyword(self, data: running.Keyword, _result: result.Keyword) -> None:
        """Switch at the words Given, When and Then. A teardown needs managers that work, wherever the test ended."""
        if isinstance(data.parent, running.TestCase):
            word = "then" if data.type == data.TEARDOWN else _word_of(data)
            if word in {"given", "when", "then"}:
                self._let_idle(word == "when")

    def end_test(self, _data: running.TestCase, _result: result.TestCase) -> None:
        """The next test begins with managers that work."""
        self._let_idle(False)

    def _let_idle(self, idle: bool) -> None:
        if idle:
            os.environ[IDLE] = "yes"
        else:
            os.environ.pop(IDLE, None)


def _word_of(step: object) -> str:
    return str(getattr(step, "name", None) or "").partition(" ")[0].lower()
