"""Digests what a test is made of, so that a report can tell a fixed failure from an edited test."""

from __future__ import annotations

import hashlib
import json
import re

from robot import running
from robot.libraries.BuiltIn import BuiltIn
from robot.utils import normalize

from sage_harness.invocation import CONFIGURATION_VARIABLE, SEED_VARIABLE
from sage_results.recording.invocation import mask_secret

_VARIABLES_OF_THE_RUN = (
    CONFIGURATION_VARIABLE,
    SEED_VARIABLE,
    "MANAGERS",
    "REQUIREMENT_LIST",
    "KNOWN_FAILURES",
    "OPTIONS",
)
"""These may differ between the runs of one test. The report names the seeds and the managers."""
_PLACE_PATTERN = re.compile(r'"lineno": \d+')
_VARIABLE_PATTERN = re.compile(r"[$@&]\{([\w -]+)|\$(\w+)")


class SuiteDefinition:
    """The keywords, fixtures and variables of a suite. Create it before the suite's setup sets any variable."""

    def __init__(self, suite: running.TestSuite) -> None:
        resources = [suite.resource, *running.EXECUTION_CONTEXTS.current.namespace._kw_store.resources.values()]
        parts = [keyword.to_dict() for resource in resources for keyword in resource.keywords]
        parent: running.TestSuite | None = suite
        while parent is not None:
            parts += [parent.setup.to_dict(), parent.teardown.to_dict()]
            parent = parent.parent
        variables = BuiltIn().get_variables(no_decoration=True)
        self._values = {
            _normalise(name): mask_secret(f"{name}={_to_text(value)}")
            for name, value in variables.items()
            if name not in _VARIABLES_OF_THE_RUN
        }
        self._digest = self._digest_with_values(_to_text(parts))

    def digest_test(self, test: running.TestCase) -> str:
        """Return a digest that does not depend on where the test stands in its file, or on its documentation."""
        return self._digest_with_values(self._digest + _to_text({**test.to_dict(), "doc": ""}))

    def _digest_with_values(self, text: str) -> str:
        names = sorted({_normalise("".join(groups)) for groups in _VARIABLE_PATTERN.findall(text)})
        values = "".join(self._values.get(name, "") for name in names)
        return hashlib.sha256((_PLACE_PATTERN.sub("", text) + values).encode()).hexdigest()[:12]


def _normalise(name: str) -> str:
    return str(normalize(name, ignore="_"))


def _to_text(value: object) -> str:
    try:
        return json.dumps(value, default=lambda other: type(other).__name__, skipkeys=True)
    except ValueError:  # it contains itself
        return ""
