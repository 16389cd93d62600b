"""Compare the forked start with a plain one, for each Ray release and Python that the record lacks or that differed.

usage: sudo .venv/bin/python -m scripts.compare_starts PYTHON...

Each comparison is one run of `test_forked_start.py`, in an environment of that Python, and takes three minutes. Commit
the record afterwards. The logs go to results/compare-starts.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from scripts.tiers.contents import RAY_RELEASES, ROOT

RECORD = ROOT / "tests/integration/sage_cluster/compared-starts.json"
SAME, NO_WHEEL = "same", "no wheel"
"""The outcomes that need no further run. Any other outcome is the text of a difference."""
RELEASE_VARIABLE = "COMPARED_RAY"
RESULTS = ROOT / "results/compare-starts"
TEST = "tests/integration/sage_cluster/test_forked_start.py"


def read_record() -> dict[str, dict[str, str]]:
    """Return the outcome of each comparison, by Python's minor version and then by Ray's release."""
    record: dict[str, dict[str, str]] = json.loads(RECORD.read_text(encoding="utf-8"))
    return record


def choose_releases() -> list[str]:
    """Return the release that this script asks for, or else the first, middle and last that fork on this Python."""
    if release := os.environ.get(RELEASE_VARIABLE):
        return [release]
    outcomes = read_record()["{}.{}".format(*sys.version_info)]
    admitted = [release for release in RAY_RELEASES if outcomes.get(release) == SAME]
    return [admitted[0], admitted[len(admitted) // 2], admitted[-1]]


def _read_output(*argv: str | Path) -> str:
    return subprocess.run(argv, stdout=subprocess.PIPE, text=True, check=True).stdout


def _make_environment(python: str, directory: Path) -> Path:
    """Install the project for another Python, and return the environment's interpreter."""
    _read_output(python, "-m", "venv", "--clear", directory)
    own_python = directory / "bin/python"
    _read_output(
        own_python, "-m", "pip", "install", "-q", "--constraint", ROOT / "constraints.txt", "-e", ROOT, "pytest"
    )
    return own_python


def _compare(python: Path, release: str, log: Path) -> str:
    """Return `SAME`, or the lines in which pytest explains the failure."""
    with log.open("w") as output:
        environ = {**os.environ, RELEASE_VARIABLE: release}
        done = subprocess.run([python, "-m", "pytest", TEST], cwd=ROOT, env=environ, stdout=output, check=False)
    text = log.read_text(encoding="utf-8")
    if done.returncode == 0 and " 1 passed" in text:  # a skip proves nothing
        return SAME
    return "; ".join(re.findall(r"^E +(.+)", text, re.MULTILINE))[:500] or f"not compared; see {log.name}"


def compare_starts(python: str) -> bool:
    """Complete the record for one Python, and return whether no start differed."""
    version = _read_output(python, "-c", "import sys; print('{}.{}'.format(*sys.version_info))").strip()
    record = read_record()
    outcomes = record.setdefault(version, {})
    if not (releases := [release for release in RAY_RELEASES if outcomes.get(release) not in (SAME, NO_WHEEL)]):
        return True
    own_python = _make_environment(python, RESULTS / version)
    offered = re.findall(r"[\d.]+", _read_output(own_python, "-m", "pip", "index", "versions", "ray"))
    for release in releases:
        log = RESULTS / f"{version}-{release}.txt"
        outcomes[release] = _compare(own_python, release, log) if release in offered else NO_WHEEL
        RECORD.write_text(json.dumps(record, indent=1, sort_keys=True) + "\n", encoding="utf-8")
        sys.stdout.write(f"Python {version}, Ray {release}: {outcomes[release]}\n")
        sys.stdout.flush()
    return {outcomes[release] for release in releases} <= {SAME, NO_WHEEL}


if __name__ == "__main__":
    os.umask(0o022)  # another user runs Ray from the environments
    sys.exit(not all(list(map(compare_starts, sys.argv[1:]))) if sys.argv[1:] else __doc__)
