"""Finds and copies the SAGE that the variable SAGE_SOURCE names, and the packages that it needs."""

from __future__ import annotations

import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from sage_cluster.deployment.tools import FETCH_PREFIX_VARIABLE
from sage_results.recording.about import describe_commit

SOURCE_VARIABLE, DEFAULT_RELEASE = "SAGE_SOURCE", "0.2.3.3"
CODE_IN_CHECKOUT = ("packages/sage-cli/src/sage", "packages/sage-kernel/src/sage/cli")
LIBRARIES = ("typer>=0.15,<1", "rich>=13,<14", "coverage>=7.6,<8")
PROJECT_FILES = {
    "quickstart.sh": "#!/bin/sh\necho 'A stand-in for the installer, which needs the network.'\n",
    **dict.fromkeys(("README.md", "LICENSE", "CONTRIBUTING.md", "tools/README.md", "packages/sage/README.md"), ""),
}
"""The files by which SAGE recognises its checkout, and which its deployment requires."""


class AdapterError(Exception):
    """Raised when SAGE cannot be fetched or run."""


def find_code(directory: Path) -> Path | None:
    """Return the managers' package in a checkout of SAGE, or None if the directory is none."""
    packages = (directory / path for path in CODE_IN_CHECKOUT)
    return next((path for path in packages if (path if path.name == "cli" else path / "cli").is_dir()), None)


def describe_source(start_directory: Path) -> str:
    """Return the release, or the checkout's commit and a digest of its managers' files."""
    if not (code := find_code(start_directory / _read_source())):
        return f"isage-cli {_read_release()}, with a stand-in for its installer"
    digest = hashlib.sha256()
    for file in sorted(code.rglob("*.py")):
        digest.update(bytes(file.relative_to(code)) + b"\0" + file.read_bytes())
    commit = describe_commit(code) or "unknown"
    return f"a checkout of SAGE, commit {commit}, content {digest.hexdigest()[:12]}, with a stand-in for its installer"


def fetch(start_directory: Path, bundle: Path) -> None:
    """Fill ``bundle`` with a checkout of SAGE's managers and the libraries that they import. Raises AdapterError."""
    shutil.rmtree(bundle, ignore_errors=True)
    if code := find_code(start_directory / _read_source()):
        shutil.copytree(code, bundle / "packages" / code.name, ignore=shutil.ignore_patterns("__pycache__"))
    else:
        _install(bundle / "packages", "--no-deps", "--python-version", "3.11", f"isage-cli=={_read_release()}")
    if not any(b"start --head" in file.read_bytes() for file in bundle.glob("packages/**/head*.py*")):
        raise AdapterError(f"SAGE {_read_source()} does not start Ray; set {SOURCE_VARIABLE} to 0.2.3.3 or 0.2.4.12")
    _install(bundle / "libraries", *LIBRARIES)
    for name, text in PROJECT_FILES.items():
        (bundle / name).parent.mkdir(parents=True, exist_ok=True)
        (bundle / name).write_text(text, encoding="utf-8")
    (bundle / "bin").mkdir()
    shutil.copy(Path(__file__).with_name("ssh.sh"), bundle / "bin/ssh")
    (bundle / "bin/ssh").chmod(0o755)
    shutil.copy(Path(__file__).with_name("on_head.py"), bundle)


def _read_source() -> str:
    return os.environ.get(SOURCE_VARIABLE) or DEFAULT_RELEASE


def _read_release() -> str:
    if not re.fullmatch(r"\d[\d.]*", source := _read_source()):
        raise AdapterError(
            f"{SOURCE_VARIABLE} is '{source}'; expected a release of isage-cli, such as {DEFAULT_RELEASE}, "
            "or a checkout with packages/sage-cli"
        )
    return source


def _install(target: Path, *arguments: str) -> None:
    pip = [*shlex.split(os.environ.get(FETCH_PREFIX_VARIABLE, "")), sys.executable, "-m", "pip", "install", "--quiet"]
    options = ["--only-binary=:all:", "--no-compile", "--target", str(target.absolute())]
    if subprocess.run([*pip, *options, *arguments], check=False).returncode:
        raise AdapterError(f"pip could not fetch {arguments[-1]}; see its message above")
