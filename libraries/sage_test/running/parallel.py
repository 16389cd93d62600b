"""Runs suites in parallel with pabot, each process on its own lab."""

from __future__ import annotations

import os
import runpy
import sys
from collections.abc import Sequence
from pathlib import Path

from sage_harness.labs import keep_lab
from sage_harness.labs.lab_choice import PARALLEL_LABS_VARIABLE
from sage_harness.labs.lab_claim import claim_free_lab_name, number_lab_name, try_claim
from sage_lab import default_name, sweep
from sage_test.running.robot_process import run_robot

PABOT_SUITE_CACHE_PATH = Path(".pabotsuitenames")


def run_suites_in_parallel(directory: Path, options: Sequence[str], suites: Sequence[str], process_count: int) -> int:
    """Run suites in parallel processes, each with its own lab, and merge the results in ``directory``.

    Returns robot's exit status. Unless KEEP_LAB is set, the labs are removed afterwards, even if the run fails.
    """
    keep_lab_mode = keep_lab.read_keep_lab_mode()
    lab_name_prefix = default_name()
    argv = [
        *("--no-pabotlib", "--processes", str(process_count)),
        *("--command", sys.executable, "-m", __name__, "--end-command"),
        *("--outputdir", str(directory), *options, *suites),
    ]
    try:
        return run_robot(argv, {**os.environ, PARALLEL_LABS_VARIABLE: lab_name_prefix}, runner_module="pabot.pabot")
    finally:
        PABOT_SUITE_CACHE_PATH.unlink(
            missing_ok=True
        )  # pabot's cache of suite names, which goes stale when suites change
        if not keep_lab_mode:
            for process_number in range(process_count):
                with try_claim(name := number_lab_name(lab_name_prefix, process_number)) as is_unused:
                    if is_unused:  # otherwise another run has it
                        sweep(name)


def main() -> None:
    """Run robot as one of pabot's worker processes, on a lab that no other process is using."""
    argument_file = Path(sys.argv[-1])
    if PARALLEL_LABS_VARIABLE not in os.environ or sys.argv[-2:-1] != ["-A"]:
        sys.exit("this module is what pabot runs for 'sage-test run --processes'; use that command")
    os.environ["SAGE_LAB"] = claim_free_lab_name(os.environ[PARALLEL_LABS_VARIABLE])
    # The file has the values of all variables, and pabot puts it among the results, which CI uploads.
    with os.fdopen(os.memfd_create("arguments"), "wb", buffering=0) as private_copy:
        private_copy.write(argument_file.read_bytes())
        argument_file.unlink()
        sys.argv[-1] = f"/proc/self/fd/{private_copy.fileno()}"
        runpy.run_module("robot", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
