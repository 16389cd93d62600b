"""Record what a commit stores: ``python -m tests.releases.add COMMIT [SCENARIO]...``, as root.

The commit's own code writes the files, in each of the `scenarios`. Naming some keeps the files of the others.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from tests.releases import HERE, PLACEHOLDER
from tests.releases.checkout import PROJECT, Checkout
from tests.releases.scenarios import SCENARIOS, Stage


def add(commit: str, names: Iterable[str]) -> Path:
    """Record the scenarios in the release's directory, and return it. A scenario that fails changes nothing."""
    short = subprocess.check_output(["git", "rev-parse", "--short=7", f"{commit}^{{commit}}"], cwd=PROJECT, text=True)
    target = HERE / short.strip()
    for name in names:
        with tempfile.TemporaryDirectory() as directory:
            work = Path(directory)
            work.chmod(0o755)
            with SCENARIOS[name](Stage(Checkout(commit, work / "checkout"), work)) as patterns:
                for path in _find(work, patterns):
                    _copy(path, work / "recorded" / path.relative_to(work), work)
            for path in _find(target, patterns):
                path.unlink()
            shutil.copytree(work / "recorded", target, symlinks=True, dirs_exist_ok=True)
    return target


def _find(directory: Path, patterns: Iterable[str]) -> set[Path]:
    found = (path for pattern in patterns for path in directory.glob(pattern))
    return {path for path in found if path.is_symlink() or path.is_file()}


def _copy(path: Path, copy: Path, work: Path) -> None:
    copy.parent.mkdir(parents=True, exist_ok=True)
    if path.is_symlink():
        copy.symlink_to(path.readlink())
    elif path.suffix == ".zip":
        copy.write_bytes(path.read_bytes())
    else:
        copy.write_text(_without_this_machine(path.read_text(), work))


def _without_this_machine(text: str, work: Path) -> str:
    for own, neutral in {
        str(work): PLACEHOLDER,
        sys.prefix: "/ENVIRONMENT",
        os.path.realpath(sys.base_prefix): "/PYTHON",
        os.uname().release: "6",
        Path("/proc/sys/kernel/random/boot_id").read_text().strip(): "boot",
    }.items():
        text = text.replace(own, neutral)
    return re.sub(rf'(?<=["@]){re.escape(socket.gethostname())}(?![\w-])', "controller", text)


if __name__ == "__main__":
    if not sys.argv[1:] or not SCENARIOS.keys() >= set(sys.argv[2:]):
        sys.exit(f"Name the release's commit: make release COMMIT=...\nScenarios may follow it: {', '.join(SCENARIOS)}")
    recorded = add(sys.argv[1], sys.argv[2:] or SCENARIOS)
    sys.stdout.write(f"{recorded}: commit it, and add the release to CHANGELOG.md\n")
