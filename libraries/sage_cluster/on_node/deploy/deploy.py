"""Deploy on this node: receive the manifest, request missing files, install, test, switch; or roll back."""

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
from sage_cluster.on_node.deploy.channel import CHUNK_BYTES, Channel, with_channel
from sage_cluster.on_node.deploy.environ import CURRENT
from sage_cluster.on_node.deploy.facts import facts
from sage_cluster.on_node.deploy.signatures import Signatures, signature
from sage_cluster.on_node.deploy.store import NODE, PREDECESSOR_FILE, DeployError, Store
from sage_cluster.on_node.environment import RayEnvironment, environment_of

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import Deployed, DeploySpec, Manifest, NodeSpec, OptionalDeployed, RollbackSpec

LOCK_SECONDS = 30.0
RAW_DEFLATE = -15


@with_channel
def deploy(spec: DeploySpec, channel: Channel) -> Deployed:
    """Run the node's side of a deployment.

    The messages: facts out, the manifest's digest in, the manifest on request, missing files out, blobs in,
    ready out, switch in.
    With ``dry_run`` it ends with the missing files. When it raises, the current release is unchanged.
    """
    store = Store(spec["sage_home"])
    environment = _environment(spec, store)
    channel.send({"facts": facts(environment)})
    digest = channel.receive(None)["manifest_digest"]  # to build and fetch a package may take the controller minutes
    key = f"{digest} {environment.python} {store.root}"  # scripts contain both paths
    if spec["dry_run"]:
        _, lacking = _check_blobs(store, _request_manifest(channel), Signatures.read(store.root / CURRENT))
        channel.send({"lacking": list(lacking)})
        return {"release": store.current(), "previous": store.current()}
    with store.locked(LOCK_SECONDS):
        return _deploy(spec, environment, store, channel, key)


@with_channel
def rollback(spec: RollbackSpec, channel: Channel) -> Deployed:
    """Switch to the release before the current one, if it still works. Answers as `deploy`. Raises DeployError.

    The node sends "ready" and waits for "switch". Otherwise it could roll back after the controller has gone, and then
    roll back again on the retry.
    """
    store = Store(spec["sage_home"])
    environment = _environment(spec, store)
    with store.locked(LOCK_SECONDS):
        current = store.rollback_origin(spec["operation_id"])
        before = store.before(current)
        if not before:
            known = ", ".join(store.complete()) or "none"
            raise DeployError(f"there is no release before {current or 'the first'}; releases here: {known}")
        is_same_project = current.partition("-")[2] == before.partition("-")[2]
        if is_same_project and len(nodes := store.nodes_of(current, before)) > 1:
            # Both nodes deployed this project here. With different projects, one node may just have been renamed.
            raise DeployError(
                f"{store.root} is shared by {' and '.join(sorted(nodes))}, which cannot go back one by one; "
                "deploy the former project again, and give each node its own directory (sage_home: ~/.sage/{name})"
            )
        install.check_imports(store.releases / before, store.manifest(before), environment, spec["timeout"])
        channel.send({"ready": True})
        channel.receive()
        store.switch(before)
        return {"release": before, "previous": current, **_finish_switch(spec, store, before)}


def _environment(spec: NodeSpec, store: Store) -> RayEnvironment:
    """Ray's environment with its start variables, which the project may need on import.

    The current release is removed from a user's PYTHONPATH, because the next release must work without it.
    """
    environment = environment_of(spec)
    environ = {**os.environ, **environment.environ}
    releases = store.releases.resolve()
    places = [one for one in environ.get("PYTHONPATH", "").split(":") if releases not in Path(one).resolve().parents]
    environment.environ = {**environment.environ, "PYTHONPATH": ":".join(filter(None, places))}
    return environment


def _deploy(spec: DeploySpec, environment: RayEnvironment, store: Store, channel: Channel, key: str) -> Deployed:
    began = time.monotonic()
    store.remove_partial()
    previous = store.current()
    known = Signatures.read(store.root / CURRENT)
    if previous and known.key == key and known.match(store.releases / previous):
        return _unchanged(spec, store, channel, previous)
    manifest = _request_manifest(channel)
    blobs, lacking = _check_blobs(store, manifest, known)
    if previous and not lacking and (files := install.verify(store, previous, manifest, environment.python, blobs)):
        Signatures(key, files, blobs).write(store.releases / previous)
        return _unchanged(spec, store, channel, previous)
    store.check_space(sum(lacking.values()))
    directory = store.new_release(manifest["name"])
    try:
        channel.send({"lacking": list(lacking)})
        for digest in lacking:
            _receive(store, channel, digest)
            blobs[digest] = signature(f"{store.blobs}/{digest}")
        received = time.monotonic()
        files = install.lay_out(store, directory, manifest, environment.python, blobs)
        Signatures(key, files, blobs).write(directory)
        # The same package was resent for its configuration or a repair, so a rollback skips the earlier copy.
        again = previous.partition("-")[2] == manifest["name"] and store.nodes_of(previous) == {spec["name"]}
        (directory / PREDECESSOR_FILE).write_text((again and store.before(previous)) or previous, encoding="utf-8")
        (directory / NODE).write_text(spec["name"], encoding="utf-8")
        install.check_imports(directory, manifest, environment, spec["timeout"])
        install.finish(directory, manifest)
        tried = time.monotonic()
        channel.send({"ready": True})
        channel.receive()
        store.switch(directory.name)
    except BaseException as error:
        if directory.exists() and store.current() != directory.name:
            shutil.rmtree(directory, ignore_errors=True)  # the next deployment tries again
        if not isinstance(error, OSError) or error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        store.drop_unused_blobs()
        raise DeployError(
            f"the disk of {store.root} became full; the partial release was removed; free some space, then deploy again"
        ) from error
    return {
        "release": directory.name,
        "previous": previous,
        "unchanged": False,
        "removed": store.prune(spec["keep"]),
        "seconds": {"receive": round(received - began, 3), "install and try": round(tried - received, 3)},
        **_finish_switch(spec, store, directory.name),
    }


def _request_manifest(channel: Channel) -> Manifest:
    channel.send({"needs_manifest": True})
    manifest: Manifest = json.loads(b"".join(channel.chunks(channel.receive()["length"])))
    return manifest


def _check_blobs(store: Store, manifest: Manifest, known: Signatures) -> tuple[dict[str, str], dict[str, int]]:
    """Return the signatures of the manifest's intact blobs and the sizes of the others, both by digest."""
    sizes = {digest: size for _, digest, size, _ in manifest["files"]}
    intact = store.intact_blobs(sizes, known.blobs)
    return intact, {digest: size for digest, size in sizes.items() if digest not in intact}


def _unchanged(spec: NodeSpec, store: Store, channel: Channel, release: str) -> Deployed:
    channel.send({"lacking": []})
    return {"release": release, "previous": release, "unchanged": True, **_finish_switch(spec, store, release)}


def _finish_switch(spec: NodeSpec, store: Store, release: str) -> OptionalDeployed:
    return {
        "restart_needed": store.is_outdated(release, spec["temp_dir"]),
        "configuration": install.link_configuration(store),
    }


def _receive(store: Store, channel: Channel, digest: str) -> None:
    """Receive one blob; it gets its name only when its digest is right."""
    head = channel.receive()
    unpack = zlib.decompressobj(RAW_DEFLATE) if head["deflated"] else None
    whole = hashlib.sha256()
    half = f"{store.blobs}/.{digest}"
    try:
        with open(half, "wb", buffering=CHUNK_BYTES) as file:
            for chunk in channel.chunks(head["length"]):
                data = unpack.decompress(chunk) if unpack else chunk
                whole.update(data)
                file.write(data)
            os.fchmod(file.fileno(), 0o444)
    except zlib.error as error:
        os.unlink(half)
        raise DeployError(f"file {digest} arrived damaged ({error}); deploy again") from error
    if head["blob"] != digest or whole.hexdigest() != digest:
        os.unlink(half)
        raise DeployError(f"file {digest} arrived damaged (its digest is {whole.hexdigest()}); deploy again")
    os.replace(half, f"{store.blobs}/{digest}")
