"""The kinds of step in a tier: their commands, and how their results are read."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from xml.etree import ElementTree


class Status(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"


@dataclass(frozen=True)
class Step:
    """A command that passes or fails as a whole. ``uses_venv`` puts the programs of .venv on its PATH."""

    name: str
    arguments: tuple[str, ...] = ()
    environ: Mapping[str, str] = field(default_factory=dict)
    uses_venv: bool = True

    def command(self, directory: Path) -> list[str]:  # noqa: ARG002 - subclasses write their results there
        return list(self.arguments)


@dataclass(frozen=True)
class Experiment(Step):
    """A command that fails nothing. The last line of its output goes into the summary."""


@dataclass(frozen=True)
class TestStep(Step):
    """A command that gives a result for each test, and can rerun those that failed.

    Without ``may_skip``, a skipped test fails the step.
    """

    on_nodes: bool = True
    may_skip: bool = True

    def rerun_command(self, directory: Path) -> list[str]:
        raise NotImplementedError

    def result_file(self, directory: Path, *, rerun: bool = False) -> Path:
        raise NotImplementedError

    def read_statuses(self, path: Path) -> dict[str, Status]:
        """Return each test's status from a result file. Raises OSError or ParseError if the file is not whole."""
        raise NotImplementedError


@dataclass(frozen=True)
class Pytest(TestStep):
    """The tests in ``paths`` that match the expression ``markers``. Unit tests run in parallel.

    ``wrapper`` is a command that provides what the tests need, and runs the rest of its command line.
    """

    paths: tuple[str, ...] = ()
    markers: str = ""
    wrapper: tuple[str, ...] = ()

    def command(self, directory: Path) -> list[str]:
        return self._make_command(directory, self.result_file(directory), "--cache-clear", *self.arguments)

    def rerun_command(self, directory: Path) -> list[str]:
        only_failed = ("--last-failed", "--last-failed-no-failures", "none")
        return self._make_command(directory, self.result_file(directory, rerun=True), *only_failed)

    def result_file(self, directory: Path, *, rerun: bool = False) -> Path:
        return directory / f"{self.name}{'-again' * rerun}.xml"

    def read_statuses(self, path: Path) -> dict[str, Status]:
        statuses: dict[str, Status] = {}
        for case in ElementTree.parse(path).iterfind(".//testcase"):  # noqa: S314 - written by this run
            name, tags = f"{case.get('classname')}::{case.get('name')}", {child.tag for child in case}
            if tags & {"failure", "error"}:
                statuses[name] = Status.FAILED
            else:  # a test whose teardown fails has two entries
                statuses.setdefault(name, Status.SKIPPED if "skipped" in tags else Status.PASSED)
        return statuses

    def _make_command(self, directory: Path, result_file: Path, *options: str) -> list[str]:
        return [
            *self.wrapper,
            "pytest" if self.on_nodes else "scripts/unit.sh",
            *("--override-ini", f"cache_dir={directory.absolute()}/.pytest_cache/{self.name}"),
            *("--junitxml", str(result_file), "--durations=25", "-m", self.markers),
            *options,
            *self.paths,
        ]


@dataclass(frozen=True)
class Suites(TestStep):
    """The Robot tests in ``path`` that the tags and names select. ``is_main`` puts their report at the top.

    ``arguments`` is a command that provides a special lab, and runs the rest of its command line.
    """

    path: str = "robot"
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ("slow",)
    tests: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    is_main: bool = False

    def command(self, directory: Path) -> list[str]:
        selection = {"--include": self.include, "--exclude": self.exclude, "--test": self.tests}
        options = [word for option, values in selection.items() for value in values for word in (option, value)]
        return [
            *self.arguments,
            "sage-test",
            "run",
            *options,
            *self._variable_options,
            "--outputdir",
            str(self.result_file(directory).parent),
            self.path,
        ]

    def rerun_command(self, directory: Path) -> list[str]:
        return [*self.arguments, "sage-test", "rerun", str(self.result_file(directory).parent), *self._variable_options]

    @property
    def _variable_options(self) -> list[str]:
        return [word for variable in self.variables for word in ("--variable", variable)]

    def result_file(self, directory: Path, *, rerun: bool = False) -> Path:  # noqa: ARG002 - a rerun is merged into it
        return (directory if self.is_main else directory / self.name) / "output.xml"

    def read_statuses(self, path: Path) -> dict[str, Status]:
        statuses: dict[str, Status] = {}

        def read_suite(suite: ElementTree.Element, has_failed_teardown: bool) -> None:
            # Robot has written the tests before their suite's teardown fails them.
            has_failed_teardown |= suite.find("kw[@type='TEARDOWN']/status[@status='FAIL']") is not None
            for test in suite.iterfind("test"):
                status = STATUS_BY_ROBOT_STATUS.get(test.findall("status")[-1].get("status", ""), Status.FAILED)
                statuses[f"{suite.get('name')}: {test.get('name')}"] = Status.FAILED if has_failed_teardown else status
            for child in suite.iterfind("suite"):
                read_suite(child, has_failed_teardown)

        read_suite(ElementTree.parse(path).getroot(), False)  # noqa: S314 - written by this run
        return statuses


STATUS_BY_ROBOT_STATUS = {"PASS": Status.PASSED, "SKIP": Status.SKIPPED}
