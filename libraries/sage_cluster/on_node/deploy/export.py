"""Sends the files of an installed release to the controller, which passes them on to a node that lacks them."""

from __future__ import annotations

import binascii
import json
import os
import zlib
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.channel import Channel, inject_channel
from sage_cluster.on_node.deploy.deploy import get_import_check_environment
from sage_cluster.on_node.deploy.facts import query_python_info
from sage_cluster.on_node.deploy.install import validate_release_path
from sage_cluster.on_node.deploy.store import DEPENDENCIES_NAME, ReleaseStore
from sage_cluster.on_node.place import runs_in

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import ChangeResponse, NodeSpec

EXPORT_CHUNK_BYTES = 1 << 18


@runs_in("image")
@inject_channel
def export(spec: NodeSpec, channel: Channel) -> ChangeResponse:
    """Send the wanted files of ``spec["release"]``, joined. If none is wanted, send the platform and the manifests.

    The store is not locked, because the receiving node may share it. The controller verifies each file.
    """
    store = ReleaseStore(spec["sage_home"])
    directory = (store.releases_dir / validate_release_path(spec["release"])).absolute()
    if not (wanted := channel.receive()["wanted"]):
        channel.send({"facts": query_python_info(get_import_check_environment(spec, store))})
        manifests = [store.read_manifest(directory)]
        if "dependencies" in manifests[0]:
            manifests.append(store.read_manifest(directory / DEPENDENCIES_NAME))
        _send_bytes(channel, json.dumps(manifests).encode())
    for path, digest in wanted:
        # A release's scripts were rewritten for this node, so the uploaded file comes first.
        blob = store.blobs_dir / validate_release_path(digest)
        with open(blob if os.path.exists(blob) else directory / validate_release_path(path), "rb") as file:
            while chunk := file.read(EXPORT_CHUNK_BYTES):
                _send_bytes(channel, chunk)
    return {"changed": False}


def _send_bytes(channel: Channel, data: bytes) -> None:
    for start in range(0, len(data), EXPORT_CHUNK_BYTES):
        packed = zlib.compress(data[start : start + EXPORT_CHUNK_BYTES], 1)
        channel.send({"data": binascii.b2a_base64(packed, newline=False).decode()})
