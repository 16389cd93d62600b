"""Try the newest Ray on the nodes if it is beyond the bound of pyproject.toml. The last line says what happened.

To admit the release:

1. Raise the bound in `pyproject.toml`, run `make constraints`, and add the release to `RAY_RELEASES` in
   `scripts/tiers/contents.py`.
2. If Ray still writes its agents' port files in the same way, raise `WORKAROUND_MAX_RAY_VERSION` in
   `on_node/starting/agent_ports.py`.
3. Add it to `TESTED_RAY_RELEASES` in `on_node/forking/daemons.py`, and run `scripts/compare_starts.py` with each
   supported Python. A unit test fails until then. If a start differs, take the release out of that set again.
4. Run `make nightly SHARD=all`. Delete `results/box` first, because the box has the earlier Ray.
5. Update the range in both READMEs and the support matrix of docs/install.md. Put changed defaults of Ray into the
   upgrade steps.
"""

from __future__ import annotations

import os
import subprocess
import sys

import click
from packaging.version import Version

from sage_apps.spec.versions import get_supported_ray_versions
from sage_test.running.side_by_side import _list_ray_releases

RESULTS = "results/newer-ray"
TIME_LIMIT = ("timeout", "--foreground", "--signal=INT", "--kill-after=2m", "12m")
"""A Ray that hangs must not use up the job's time, which would fail the night."""
SUITES = ("robot/defaults.robot", "robot/lifecycle.robot")


def try_newer_ray() -> str:
    """Run the suites on the newest Ray unless it is supported, and return the outcome as a sentence."""
    try:
        newest = max(_list_ray_releases(), key=Version)
    except click.ClickException as error:
        return f"no Ray was tried: {' '.join(error.message.split())}"
    supported = get_supported_ray_versions()
    if all(newest in bound for bound in supported if "<" in bound.operator):
        return f"no Ray is newer than ray{supported} allows; the newest is {newest}"
    command = [*TIME_LIMIT, "sage-test", "run", "--outputdir", RESULTS, *SUITES]
    status = subprocess.run(command, env={**os.environ, "SAGE_LAB_RAY": newest}, check=False).returncode
    if status:
        return f"Ray {newest}, beyond ray{supported}, failed with exit status {status}; see {RESULTS}"
    return f"Ray {newest}, beyond ray{supported}, passed; docs/contributing.md says how to admit it"


if __name__ == "__main__":
    sys.stdout.write(f"{try_newer_ray()}\n")
