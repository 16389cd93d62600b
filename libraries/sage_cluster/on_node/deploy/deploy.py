"""Deploys a project on this node, or rolls back to the previous release."""

from __future__ import annotations

import errno
import hashlib
import json
import os
import shutil
import time
import zlib
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy import install
from sage_cluster.on_node.deploy.channel import CHUNK_BYTES, Channel, inject_channel
from sage_cluster.on_node.deploy.dependencies import SharedDependencies
from sage_cluster.on_node.deploy.environ import CURRENT_LINK_NAME, MANIFEST_FILE_NAME, PREVIOUS_RELEASE_FILE_NAME
from sage_cluster.on_node.deploy.facts import query_python_info
from sage_cluster.on_node.deploy.signatures import StatSignatures, get_stat_signature
from sage_cluster.on_node.deploy.store import (
    NODE_NAME_FILE,
    DeployError,
    ReleaseStore,
    sync_file_system,
)
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.system.environment import RayEnvironment, environment_of

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import (
        DeployResponse,
        DeploySpec,
        Manifest,
        NodeSpec,
        OptionalDeployFields,
        RollbackSpec,
    )

LOCK_TIMEOUT_SECONDS = 30.0
RAW_DEFLATE_WBITS = -15


@runs_in("image")
@inject_channel
def deploy(spec: DeploySpec, channel: Channel) -> DeployResponse:
    """Receive a project from the controller, install it as a new release, and make that release current.

    The steps are:

    1. The node describes its platform, and receives the digest of the project's manifest.
    2. The node requests the manifests of the project and of its dependencies if necessary, reports which files it
       lacks, and receives them.
    3. The node sends "ready", and waits for the controller's "switch" message before it makes the release current.

    A dry run ends after reporting the missing files. If an error is raised, the current release is unchanged.
    """
    store = ReleaseStore(spec["sage_home"], spec.get("log_dir", ""))
    environment = get_import_check_environment(spec, store)
    channel.send({"facts": query_python_info(environment)})
    digests = channel.receive(None)  # The controller may need minutes to build the package.
    # The generated scripts contain both paths.
    release_cache_key = f"{digests['manifest_digest']} {environment.python} {store.root}"
    if spec["dry_run"]:
        saved_signatures, dependencies = _read_signatures(store, digests["dependencies_digest"])
        manifests = _request_manifests(channel, dependencies)
        _, missing_blob_sizes = _find_intact_and_missing_blobs(store, manifests, saved_signatures, dependencies)
        channel.send({"lacking": list(missing_blob_sizes)})
        return {"release": store.get_current_release(), "previous": store.get_current_release()}
    with store.hold_lock(LOCK_TIMEOUT_SECONDS):
        return _deploy_while_locked(
            spec, environment, store, channel, (release_cache_key, digests["dependencies_digest"])
        )


@runs_in("image")
@inject_channel
def rollback(spec: RollbackSpec, channel: Channel) -> DeployResponse:
    """Switch to ``spec["release"]``, or else to the previous release, after checking that it can still be imported.

    Returns the names of the restored release and the replaced one. Raises DeployError.

    The node asks the controller for confirmation just before switching. Without this, the node could roll back after
    the controller had disconnected. The controller would then retry, and the node would go back two releases.
    """
    store = ReleaseStore(spec["sage_home"])
    environment = get_import_check_environment(spec, store)
    with store.hold_lock(LOCK_TIMEOUT_SECONDS):
        release_to_undo = store.get_release_to_undo(spec["operation_id"])
        previous_release = spec.get("release") or store.get_previous_release(release_to_undo)
        if not previous_release:
            release_names = ", ".join(store.list_installed_releases()) or "none"
            raise DeployError(
                f"there is no release before {release_to_undo or 'the first'}; releases here: {release_names}"
            )
        is_same_package = release_to_undo.partition("-")[2] == previous_release.partition("-")[2]
        if (
            is_same_package
            and len(node_names := store.get_node_names_for_releases(release_to_undo, previous_release)) > 1
        ):
            # Both nodes deployed this project here. With different projects, one node may just have been renamed.
            raise DeployError(
                f"{store.root} is shared by {' and '.join(sorted(node_names))}, which cannot roll back separately; "
                "deploy the former project again, and give each node its own directory (sage_home: ~/.sage/{name})"
            )
        install.check_imports(
            store.releases_dir / previous_release, store.read_manifest(previous_release), environment, spec["timeout"]
        )
        channel.send({"ready": True})
        channel.receive()
        store.set_current_release(previous_release)
        return {
            "release": previous_release,
            "previous": release_to_undo,
            **_link_config_and_check_restart(spec, store, previous_release),
        }


def get_import_check_environment(spec: NodeSpec, store: ReleaseStore) -> RayEnvironment:
    """Return the `RayEnvironment` in which a release's imports are tested.

    The check gets the same environment variables as Ray, because the project may read them on import. Deployed releases
    are removed from PYTHONPATH, because a new release must work without them.
    """
    environment = environment_of(spec)
    environ = {**os.environ, **environment.environ}
    releases_dir = store.releases_dir.resolve()
    pythonpath_entries = [
        path for path in environ.get("PYTHONPATH", "").split(":") if releases_dir not in Path(path).resolve().parents
    ]
    environment.environ = {**environment.environ, "PYTHONPATH": ":".join(filter(None, pythonpath_entries))}
    return environment


def _deploy_while_locked(
    spec: DeploySpec, environment: RayEnvironment, store: ReleaseStore, channel: Channel, keys: tuple[str, str]
) -> DeployResponse:
    start_time, (release_cache_key, dependencies_digest) = time.monotonic(), keys
    store.remove_incomplete_files()
    previous_release = store.get_current_release()
    saved_signatures, dependencies = _read_signatures(store, dependencies_digest)
    if (
        previous_release
        and dependencies.are_intact
        and saved_signatures.key == release_cache_key
        and saved_signatures.all_files_match(store.releases_dir / previous_release)
    ):
        return _report_release_unchanged(spec, store, channel, previous_release)
    manifest, *dependency_manifests = manifests = _request_manifests(channel, dependencies)
    blob_signatures, missing_blob_sizes = _find_intact_and_missing_blobs(
        store, manifests, saved_signatures, dependencies
    )

    def save_signatures(release_dir: Path, file_signatures: dict[str, str]) -> None:
        own_blob_signatures = {digest: blob_signatures[digest] for _, digest, _, _ in manifest["files"]}
        StatSignatures(release_cache_key, file_signatures, own_blob_signatures).write(release_dir)

    if (
        previous_release
        and not missing_blob_sizes
        and (
            file_signatures := install.get_signatures_if_release_intact(
                store, previous_release, manifest, environment.python, blob_signatures
            )
        )
        and not any(dependencies.link_files(each, blob_signatures) for each in dependency_manifests)
    ):
        save_signatures(store.releases_dir / previous_release, file_signatures)
        dependencies.save_signatures()
        return _report_release_unchanged(spec, store, channel, previous_release)
    store.check_disk_space(sum(missing_blob_sizes.values()))
    release_dir = store.get_next_release_path(manifest["name"])
    try:
        channel.send({"lacking": list(missing_blob_sizes)})
        for digest in missing_blob_sizes:
            _receive_blob(store, channel, digest)
            blob_signatures[digest] = get_stat_signature(f"{store.blobs_dir}/{digest}")
        upload_finished_at = time.monotonic()
        for dependency_manifest in dependency_manifests:
            dependencies.link_files(dependency_manifest, blob_signatures)
        file_signatures = install.create_release_files(
            store, release_dir, manifest, environment.python, blob_signatures
        )
        # A package may be resent to update its configuration or to repair it. A rollback then skips the earlier copy.
        is_same_package_resent = previous_release.partition("-")[2] == manifest[
            "name"
        ] and store.get_node_names_for_releases(previous_release) == {spec["name"]}
        (release_dir / PREVIOUS_RELEASE_FILE_NAME).write_text(
            (is_same_package_resent and store.get_previous_release(previous_release)) or previous_release,
            encoding="utf-8",
        )
        (release_dir / NODE_NAME_FILE).write_text(spec["name"], encoding="utf-8")
        install.check_imports(release_dir, manifest, environment, spec["timeout"])
        sync_file_system(store.root)  # a start trusts a release that has a manifest, even after a power cut
        install.write_manifest(release_dir, manifest)
        file_signatures[MANIFEST_FILE_NAME] = get_stat_signature(f"{release_dir}/{MANIFEST_FILE_NAME}")
        save_signatures(release_dir, file_signatures)
        imports_checked_at = time.monotonic()
        channel.send({"ready": True})
        if not channel.receive()["switch"]:
            return {"release": release_dir.name, "previous": previous_release}
        store.set_current_release(release_dir.name)
        dependencies.save_signatures()
    except BaseException as error:
        if release_dir.exists() and store.get_current_release() != release_dir.name:
            shutil.rmtree(release_dir, ignore_errors=True)  # the next deployment tries again
        store.drop_unused_dependencies()
        if not isinstance(error, OSError) or error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        store.drop_unused_blobs()
        raise DeployError(
            f"the disk of {store.root} became full; the partial release was removed; free some space, then deploy again"
        ) from error
    return {
        "release": release_dir.name,
        "previous": previous_release,
        "unchanged": False,
        "removed": store.prune_releases(spec["keep"], spec.get("pinned_packages", ())),
        "seconds": {
            "receive": round(upload_finished_at - start_time, 3),
            "install and try": round(imports_checked_at - upload_finished_at, 3),
        },
        **_link_config_and_check_restart(spec, store, release_dir.name),
    }


def _read_signatures(store: ReleaseStore, dependencies_digest: str) -> tuple[StatSignatures, SharedDependencies]:
    """Return the current release's signatures, and the state of the dependencies. Deleting the first voids both."""
    signatures = StatSignatures.read(store.root / CURRENT_LINK_NAME)
    return signatures, SharedDependencies(store, dependencies_digest, trust_signatures=bool(signatures.key))


def _request_manifests(channel: Channel, dependencies: SharedDependencies) -> list[Manifest]:
    """Return the project's manifest, followed by that of the dependencies unless they are intact."""
    manifests = []
    for _ in range(1 if dependencies.are_intact else 2):
        channel.send({"needs_manifest": True})
        manifests.append(json.loads(b"".join(channel.read_chunks(channel.receive()["length"]))))
    return manifests


def _find_intact_and_missing_blobs(
    store: ReleaseStore, manifests: list[Manifest], saved_signatures: StatSignatures, dependencies: SharedDependencies
) -> tuple[dict[str, str], dict[str, int]]:
    """Check which of the manifests' files are already stored on this node.

    Returns two dicts that are keyed by file digest. The first holds the signatures (inode, size, mtime) of the intact
    files. The second holds the sizes of the missing or damaged files.
    """
    size_by_digest = {digest: size for manifest in manifests for _, digest, size, _ in manifest["files"]}
    intact_blob_signatures = store.find_intact_blobs(
        size_by_digest, {**dependencies.verified_blobs, **saved_signatures.blobs}
    )
    return intact_blob_signatures, {
        digest: size for digest, size in size_by_digest.items() if digest not in intact_blob_signatures
    }


def _report_release_unchanged(spec: NodeSpec, store: ReleaseStore, channel: Channel, release: str) -> DeployResponse:
    channel.send({"lacking": []})
    return {
        "release": release,
        "previous": release,
        "unchanged": True,
        **_link_config_and_check_restart(spec, store, release),
    }


def _link_config_and_check_restart(spec: NodeSpec, store: ReleaseStore, release: str) -> OptionalDeployFields:
    return {
        "restart_needed": store.needs_ray_restart(release, spec["temp_dir"]),
        "configuration": install.symlink_current_release_config(store),
    }


def _receive_blob(store: ReleaseStore, channel: Channel, digest: str) -> None:
    """Receive one file from the controller, and add it to the store only if its SHA-256 matches ``digest``."""
    header = channel.receive()
    decompressor = zlib.decompressobj(RAW_DEFLATE_WBITS) if header["deflated"] else None
    hasher = hashlib.sha256()
    partial_path = f"{store.blobs_dir}/.{digest}"
    try:
        with open(partial_path, "wb", buffering=CHUNK_BYTES) as file:
            for chunk in channel.read_chunks(header["length"]):
                data = decompressor.decompress(chunk) if decompressor else chunk
                hasher.update(data)
                file.write(data)
            os.fchmod(file.fileno(), 0o444)
    except zlib.error as error:
        os.unlink(partial_path)
        raise DeployError(f"file {digest} arrived damaged ({error}); deploy again") from error
    if header["blob"] != digest or hasher.hexdigest() != digest:
        os.unlink(partial_path)
        raise DeployError(f"file {digest} arrived damaged (its digest is {hasher.hexdigest()}); deploy again")
    os.replace(partial_path, f"{store.blobs_dir}/{digest}")
