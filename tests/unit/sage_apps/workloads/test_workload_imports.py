"""Workloads import `executions` by its bare name, as on a node, so the type checker does not see these imports."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from sage_apps.workloads.on_node import executions

WORKLOADS = Path(__file__).parents[4] / "resources" / "workloads"


@pytest.mark.slow
def test_every_bundled_workload_can_be_imported():
    names = sorted(path.stem for path in WORKLOADS.glob("*.py"))
    assert "tasks" in names
    search_path = os.pathsep.join([str(WORKLOADS), str(Path(executions.__file__).parent)])
    result = subprocess.run(
        [sys.executable, "-B", "-c", f"import {', '.join(names)}"],
        env=os.environ | {"PYTHONPATH": search_path},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
