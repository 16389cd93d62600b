"""Reads the options of the running robot, wherever they came from, and remembers the seeds that the run drew."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any
from weakref import WeakKeyDictionary

from robot import running
from robot.libraries.BuiltIn import BuiltIn
from robot.output import LOGGER  # type: ignore[import-untyped]  # it has no type hints
from robot.run import RobotFramework  # type: ignore[import-untyped]  # it has no type hints

from sage_results.recording.invocation import MASK, Invocation, mask_secret

CONFIGURATION_VARIABLE, SEED_VARIABLE = "CONFIGURATION", "SEED"
REQUIREMENT_LIST_VARIABLE, KNOWN_FAILURES_VARIABLE = "REQUIREMENT_LIST", "KNOWN_FAILURES"
_SETTINGS_THAT_PICK = ("TestNames", "SuiteNames", "Include", "ParseInclude", "ReRunFailed", "ReRunFailedSuites")
_OPTION_BY_SETTING = {
    "PythonPath": "--pythonpath",
    "Language": "--language",
    "VariableFiles": "--variablefile",
    "Variables": "--variable",
}
_PUBLIC_VARIABLES = (
    "WORKER_COUNT:",
    f"{REQUIREMENT_LIST_VARIABLE}:",
    f"{KNOWN_FAILURES_VARIABLE}:",
    "MANAGERS:",
    f"{CONFIGURATION_VARIABLE}:",
    f"{SEED_VARIABLE}:",
)
_PARALLEL_RUN_VARIABLES = ("PABOT", "CALLER_ID:", "DYNAMICTEST")
_seeds_by_run: WeakKeyDictionary[object, dict[str, int]] = WeakKeyDictionary()
"""The seed of each variable, by the settings of a run. One process can have several runs."""


def remember_seed(variable: str, seed: int) -> None:
    """Record that the run drew a seed, which this variable sets."""
    if BuiltIn().robot_running:
        _seeds_by_run.setdefault(_get_settings(), {})[variable] = seed


def describe_invocation(test: running.TestCase) -> Invocation:
    """Return what is needed to run a test again that has just ended."""
    settings, robot = _get_settings(), BuiltIn()
    seed_by_variable = _seeds_by_run.get(settings, {})
    options = [
        (option, mask_secret(_format_value(name, value)))
        for name, option in _OPTION_BY_SETTING.items()
        for value in settings[name]
        if not (name == "Variables" and value.startswith(_PARALLEL_RUN_VARIABLES))
    ]
    if robot.get_variable_value(f"${{{SEED_VARIABLE}}}") is None:  # the suite does not pass it on
        seed_by_variable.pop(SEED_VARIABLE, None)
    seeds = [("--variable", f"{variable}:{seed}") for variable, seed in seed_by_variable.items()]
    seed_by_variable.pop(SEED_VARIABLE, None)  # each test draws its own
    suite, root = test.parent, ""
    while suite := suite.parent:
        if suite.source and any(suite.source.glob("__init__.*")):
            root = os.path.relpath(suite.source)
    is_generated = robot.get_variable_value("${DataDriver_DATA_LIST}") is not None
    return Invocation(tuple(options), tuple(one for one in seeds if one not in options), root, is_generated)


def find_rerun_output() -> Path | None:
    """Return the earlier output.xml that --rerunfailed or --rerunfailedsuites names, if any."""
    settings = _get_settings()
    path = settings["ReRunFailed"] or settings["ReRunFailedSuites"]
    return Path(path).absolute() if path else None


def has_selection() -> bool:
    """Return whether the run's options may leave out tests of its suites."""
    return any(_get_settings()[name] for name in (*_SETTINGS_THAT_PICK, "Exclude", "PreRunModifiers"))


def list_given_variables() -> list[str]:
    """Return the names that --variable sets."""
    return [text.partition(":")[0] for text in _get_settings()["Variables"]]


def list_unparsed_directories(root: running.TestSuite) -> list[Path]:
    """Return the directories that the run takes whole, if it has no parser for other files than suites."""
    if any(_get_settings()[name] for name in (*_SETTINGS_THAT_PICK, "Parsers")):
        return []
    sources = [root.source] if root.source else [suite.source for suite in root.suites]
    return [source for source in sources if source and source.is_dir()]


def build_unfiltered_suite(root: running.TestSuite) -> running.TestSuite:
    """Parse the run's files again, with the tests that its options leave out. Raises robot.errors.DataError."""
    settings = _get_settings()
    builder = running.TestSuiteBuilder(
        included_extensions=settings.extension, custom_parsers=settings.parsers, lang=settings.languages
    )
    paths = [root.source] if root.source else [suite.source for suite in root.suites]
    # Several paths get a root without a source, from which a selection removes whole children.
    if not root.source and "robot" in Path(sys.argv[0]).parts[-2:]:
        paths = RobotFramework().parse_arguments(sys.argv[1:])[1]
    with LOGGER.cache_only:  # the first parse has shown the warnings
        return builder.build(*paths)


def _format_value(setting: str, value: str | tuple[str, list[str]]) -> str:
    """Return a setting's value as the command line has it. A path in the current directory becomes relative."""
    text, arguments = value if isinstance(value, tuple) else (str(value), [])
    if setting in {"PythonPath", "VariableFiles"} and Path(text).is_relative_to(Path.cwd()):
        text = os.path.relpath(text)
    # An argument file or ROBOT_OPTIONS is where people keep secrets off the command line, under any name.
    if setting == "Variables" and not text.startswith(_PUBLIC_VARIABLES) and not _is_on_command_line(text):
        return f"{text.partition(':')[0]}:{MASK}"
    if arguments and not any(_is_on_command_line(separator.join(["", *arguments])) for separator in ":;"):
        arguments = [MASK]
    return (";" if ":" in "".join(arguments) else ":").join([text, *arguments])


def _is_on_command_line(value: str) -> bool:
    return any(word.endswith(value) for word in sys.argv)


def _get_settings() -> Any:  # noqa: ANN401 - Robot has no type hints
    """Return robot's settings. No public API has them, and sys.argv lacks ROBOT_OPTIONS and argument files."""
    return running.EXECUTION_CONTEXTS.current.output._settings
