"""Installs the dependencies that releases share, so that a change to the project alone links none of their files.

A release's `site/` links to each of their top-level entries. It is therefore still one complete directory for
PYTHONPATH.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy import install
from sage_cluster.on_node.deploy.environ import CURRENT_LINK_NAME, MANIFEST_FILE_NAME
from sage_cluster.on_node.deploy.signatures import StatSignatures, get_stat_signature
from sage_cluster.on_node.deploy.store import (
    DEPENDENCIES_NAME,
    DamagedManifestError,
    ReleaseStore,
    compute_file_sha256,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from sage_cluster.on_node.protocol import Manifest


class SharedDependencies:
    """The directory of the dependencies with this ``digest``. An empty digest means that there are none.

    ``are_intact`` says that all their files are as they were verified. Without ``trust_signatures``, none counts as
    verified. ``verified_blobs`` has the signatures of the uploaded files that need not be hashed again.
    """

    def __init__(self, store: ReleaseStore, digest: str, *, trust_signatures: bool) -> None:
        self._store, self._digest = store, digest
        self._directory = store.root / DEPENDENCIES_NAME / (digest and install.validate_release_path(digest))
        self._new_signatures: StatSignatures | None = None
        self.verified_blobs: dict[str, str] = {}
        self.are_intact = not digest
        if digest and trust_signatures:
            saved = StatSignatures.read(self._directory)
            self.are_intact = saved.key == digest and saved.all_files_match(self._directory)
            for directory in (
                () if self.are_intact else (self._directory, store.root / CURRENT_LINK_NAME / DEPENDENCIES_NAME)
            ):
                # A hard link has the signature of its uploaded file.
                with suppress(DamagedManifestError):
                    files, signatures = (
                        store.read_manifest(directory.absolute())["files"],
                        StatSignatures.read(directory).files,
                    )
                    self.verified_blobs |= {file[1]: signatures.get(file[0], "") for file in files}

    def link_files(self, manifest: Manifest, blob_signatures: Mapping[str, str]) -> bool:
        """Add the missing files and replace the damaged ones, for every release. Return whether there were any."""
        is_new = not self._directory.exists()
        for parent in {install.validate_release_path(file[0]).rpartition("/")[0] for file in manifest["files"]}:
            os.makedirs(f"{self._directory}/{parent}", exist_ok=True)
        signatures, has_changed = {}, False
        for path, digest, _, is_executable in manifest["files"]:
            target = f"{self._directory}/{path}"
            signatures[path] = "" if is_new else get_stat_signature(target)
            if signatures[path] == blob_signatures[digest] or (
                signatures[path] and compute_file_sha256(target) == digest
            ):
                continue
            if signatures[path]:
                os.unlink(target)
            is_linked = install.link_or_copy(f"{self._store.blobs_dir}/{digest}", target, is_executable)
            signatures[path], has_changed = blob_signatures[digest] if is_linked else get_stat_signature(target), True
        install.write_manifest(self._directory, manifest)
        signatures[MANIFEST_FILE_NAME] = get_stat_signature(f"{self._directory}/{MANIFEST_FILE_NAME}")
        self._new_signatures = StatSignatures(self._digest, signatures, {})
        return has_changed

    def save_signatures(self) -> None:
        """Record the linked files as verified. They must be on the disk by now, or a power cut could empty them."""
        if self._new_signatures:
            self._new_signatures.write(self._directory)
