"""Adds up the coverage of SAGE's five managers over all commands of a run. It only parses their source."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from sage_harness.managers.sage.on_head import list_module_files


def write_coverage_report(bundle: Path, directory: Path) -> str:
    """Write pages of the lines into ``directory``, which has the commands' data, and return a line for the report."""
    files = [file for file in list_module_files(bundle) if (bundle / file).exists()]
    if not files:
        return "Coverage: none, because this release has no source"
    directory = directory.absolute()
    settings, totals = directory / "settings.ini", directory / "coverage.json"
    settings.write_text("[run]\nrelative_files = true\n", encoding="utf-8")
    environ = {
        "PYTHONPATH": "libraries",
        "COVERAGE_FILE": str(directory / ".coverage"),
        "COVERAGE_RCFILE": str(settings),
    }
    for arguments in (
        ["combine", "--append", str(directory)] if any(directory.glob(".coverage.*")) else [],
        ["html", "--title=SAGE's managers", f"--directory={directory}", *files],
        ["json", "-o", str(totals), *files],
    ):
        if arguments:
            command = [sys.executable, "-P", "-m", "coverage", arguments[0], "--quiet", *arguments[1:]]
            subprocess.run(command, cwd=bundle, env=os.environ | environ, check=True)
    report = json.loads(totals.read_bytes())
    parts = [
        f"{Path(file).name} {one['summary']['percent_covered_display']} %" for file, one in report["files"].items()
    ]
    return f"Coverage: {report['totals']['percent_covered_display']} % of the managers' statements ({', '.join(parts)})"
