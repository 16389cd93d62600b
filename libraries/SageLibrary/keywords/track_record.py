"""A keyword that checks whether a bug from Ray's issue tracker occurs in the lab's Ray release."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from packaging.version import Version
from robot.api import logger
from robot.api.deco import keyword

from sage_cli.data import get_bundled_path
from sage_cluster import ConfigManager
from sage_harness.labs.lab_choice import build_lab
from sage_lab import Lab, Topology
from sage_lab.state import default_name
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG

REPRO_SCRIPTS_DIRECTORY = get_bundled_path("resources/track-record")
BUG_REPRODUCED_EXIT_STATUS = 42
"""The exit status with which a script signals that it has reproduced a Ray bug."""
REPRO_SCRIPT_TIMEOUT_SECONDS = 180.0


class KnownRayBugKeywords(Component):
    """Known Ray bugs."""

    @keyword(tags=[CHECK_TAG])
    def ray_bug_should_affect_only_listed_releases(self, issue: int, since: str = "0", until: str = "") -> None:
        """Tries to reproduce a Ray issue in a new lab, using a script from ``resources/track-record``.

        The bug is expected in the Ray releases from ``since`` to ``until``, inclusive, and in no others. Fails if the
        lab's release behaves differently. Omit ``until`` for a bug that is not fixed. The test is inconclusive if the
        reproduction cannot run.

        | Ray Bug Should Affect Only Listed Releases | 63566 | since=2.51.0 | until=2.58.2 |
        """
        lab = build_lab(Topology.of(workers=2), f"{default_name()}-record")
        try:
            ray_version = _read_ray_version(lab)
            symptom = _run_ray_bug_reproducer(lab, issue)
        finally:
            lab.down()
        is_bug_expected = Version(since) <= Version(ray_version) and (
            not until or Version(ray_version) <= Version(until)
        )
        if symptom and not is_bug_expected:
            raise AssertionError(f"Ray {ray_version} has this bug, but is outside the listed releases: {symptom}")
        if is_bug_expected and not symptom:
            raise AssertionError(
                f"Ray {ray_version} no longer has this bug: set until= to the last release that has it"
            )
        logger.info(f"Ray {ray_version}: {symptom or 'not there, as recorded'}")


def _read_ray_version(lab: Lab) -> str:
    """Return the Ray version that is installed on the lab's head node.

    A virtual machine gets Ray from its image, so the version may differ from the Ray that is installed on this machine.
    """
    program = "from importlib.metadata import version; print(version('ray'))"
    return lab.run("head", [f"{_get_ray_bin_directory(lab)}/python", "-c", program], user="sage").stdout.strip()


def _get_ray_bin_directory(lab: Lab) -> Path:
    """Return the directory that contains the ``ray`` command on the nodes."""
    return Path(ConfigManager(lab.config_path).get("remote.ray_command")).parent


def _run_ray_bug_reproducer(lab: Lab, issue: int) -> str:
    """Run the script that reproduces a Ray issue. Return the symptom, or an empty string if the bug is absent."""
    lab_environ = {
        "SAGE_LAB": lab.name,
        "SSH_CONFIG": str(lab.ssh_config_path),
        "RAY_PROGRAMS": str(_get_ray_bin_directory(lab)),
    }
    lab_environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    result = lab.inside(
        lambda: subprocess.run(
            ["bash", "-euo", "pipefail", "-c", f". ./functions.sh; . ./{issue}.sh"],
            cwd=REPRO_SCRIPTS_DIRECTORY,
            env={**os.environ, **lab_environ},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=REPRO_SCRIPT_TIMEOUT_SECONDS,
            check=False,
        )
    )
    logger.info(result.stdout)
    last_line = result.stdout.strip().rpartition("\n")[2]
    if result.returncode not in {0, BUG_REPRODUCED_EXIT_STATUS}:
        raise InconclusiveError(f"issue {issue} could not be tried; the last output of its reproduction: {last_line}")
    return last_line if result.returncode == BUG_REPRODUCED_EXIT_STATUS else ""
