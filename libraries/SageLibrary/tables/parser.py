"""A parser with which Robot runs a fault table as a suite."""

from __future__ import annotations

import os
from pathlib import Path

from robot import running
from robot.api.interfaces import Parser, TestDefaults
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.utils import escape

from sage_harness.spreadsheets.table_file import TABLE_SUFFIXES
from SageLibrary.tables.rows import read_fault_table

TEST_TIMEOUT_SECONDS = 600


class FaultTableParser(Parser):
    """Makes a test of each row. If ``paths`` are given, the other tables in a directory are data, and have no tests."""

    extension = TABLE_SUFFIXES

    def __init__(self, *paths: str) -> None:
        self._paths = {Path(path).resolve() for path in paths}

    def parse(self, source: Path, defaults: TestDefaults) -> running.TestSuite:
        """Return the table's suite. Raises DataError with the file and cell of each mistake."""
        suite = running.TestSuite(running.TestSuite.name_from_source(source), source=source, rpa=False)
        if self._paths and source.resolve() not in self._paths:
            return suite
        try:
            rows = read_fault_table(Path(os.path.relpath(source)), TEST_TIMEOUT_SECONDS)
        except ValueError as error:
            raise DataError(f"\n{error}") from None
        suite.resource.imports.resource("SageLibrary/cluster.resource")
        suite.setup.config(name="Bring The Lab Up With A Running Cluster")
        suite.teardown.config(name="Tear Down The Lab")
        for row in rows:
            test = suite.tests.create(escape(row.name), doc=escape(row.notes), lineno=row.number)
            test.config(
                tags=["destructive", *map(escape, row.tags), *defaults.tags], timeout=f"{TEST_TIMEOUT_SECONDS} s"
            )
            test.setup.config(name="The Cluster Is Running")
            test.teardown.config(name="Clean Up After The Test")
            named = [f"{name}={escape(text)}" for name, text in row.named_arguments.items()]
            test.body.create_keyword(row.keyword, [*map(escape, row.arguments), *named], lineno=row.number)
        return suite
