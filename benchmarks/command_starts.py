"""Measures each command's start-up CPU time, relative to `import click`."""

from __future__ import annotations

import subprocess
import sys
from operator import truediv
from pathlib import Path
from resource import RUSAGE_CHILDREN, getrusage
from statistics import median
from typing import Any

from benchmarks.samples import order_variants_for_round

BASELINE_COMMAND = "python -c 'import click'"
MEASURED_COMMANDS = (
    "sage-cluster --version",
    "sage-cluster --help",
    "sage-lab --help",
    "sage-lab status --name no-such-lab",
    "sage-test --help",
)


def measure_cli_startup(repeat: int) -> list[dict[str, Any]]:
    """Run each command ``repeat`` times, and return its median CPU time.

    The time is given both in seconds and as a multiple of the time that Python takes to run `import click`. The runs of
    the different commands are interleaved.
    """
    argv_by_command = {command: command.split() for command in MEASURED_COMMANDS} | {
        BASELINE_COMMAND: ["python", "-c", "import click"]
    }
    cpu_times_by_command: dict[str, list[float]] = {command: [] for command in argv_by_command}
    for round_index in range(repeat):
        for command in order_variants_for_round(list(argv_by_command), round_index):
            cpu_times_by_command[command].append(_measure_cpu_seconds(argv_by_command[command]))
    return [
        {
            "command": command,
            "cpu": median(times),
            "ratio": median(map(truediv, times, cpu_times_by_command[BASELINE_COMMAND])),
        }
        for command, times in cpu_times_by_command.items()
    ]


def _measure_cpu_seconds(argv: list[str]) -> float:
    program, *arguments = argv
    usage_before = getrusage(RUSAGE_CHILDREN)
    subprocess.run([str(Path(sys.prefix) / "bin" / program), *arguments], capture_output=True, check=False)
    usage_after = getrusage(RUSAGE_CHILDREN)
    return usage_after.ru_utime + usage_after.ru_stime - usage_before.ru_utime - usage_before.ru_stime
