"""Hash the code that builds a lab, so that a lab built by different code is not reused."""

from __future__ import annotations

import hashlib
from pathlib import Path

from sage_lab.providers.container.base_layer import PROVISION_SCRIPTS_DIRECTORY


def hash_source_files() -> str:
    """Return a SHA-256 digest of the provisioning scripts and of the source files that create nodes."""
    digest = hashlib.sha256()
    package_directory = Path(__file__).parent
    source_files = [
        *PROVISION_SCRIPTS_DIRECTORY.glob("*.sh"),
        *(package_directory / "providers").rglob("*.py"),
        package_directory / "files.py",
    ]
    for path in sorted(source_files):
        digest.update(path.read_bytes())
    return digest.hexdigest()
