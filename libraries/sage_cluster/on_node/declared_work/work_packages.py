"""Stores the code archives that are uploaded for jobs and Serve applications.

The head keeps the archives on disk, and Ray's GCS serves them to the other nodes.
"""

from __future__ import annotations

import base64
import hashlib
import os
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.declared_work.work_paths import PACKAGE_URI_PREFIX, find_path_references
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.ray_api import grpc_call
from sage_cluster.on_node.ray_api.rest_api import PACKAGES_API_PATH, RayRestClient, WorkError
from sage_cluster.on_node.session.authentication import read_stored_token

if TYPE_CHECKING:
    from typing import Any

    from sage_cluster.on_node.protocol import NodeSpec, PackageUploadResponse, PackageUploadSpec

PACKAGE_FILE_PREFIX = "package-"
CHUNK_ENV_KEY = "data"
GCS_DELETE_METHOD = "/ray.rpc.InternalKVGcsService/InternalKVDel"


@runs_in("image")
def store_package_chunk(spec: PackageUploadSpec) -> PackageUploadResponse:
    """Save one chunk of an uploaded archive, and report whether the whole archive has arrived.

    If the request contains no chunk, nothing is written. Raises WorkError.
    """
    path = _get_package_path(spec, spec["package"])
    try:
        if CHUNK_ENV_KEY in spec["env"]:
            directory = cluster_files.make_cluster_data_dir(spec)
            with open(os.open(f"{path}.part", os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
                file.seek(spec["offset"])
                file.write(base64.b64decode(spec["env"][CHUNK_ENV_KEY]))
                if file.tell() == spec["size"]:
                    file.seek(0)
                    if hashlib.sha256(file.read()).hexdigest().startswith(spec["package"].partition(".")[0]):
                        file.flush()
                        os.fsync(file.fileno())
                        os.replace(f"{path}.part", path)
                        cluster_files.fsync_directory(directory)
    except OSError as error:
        raise WorkError(f"the working directory cannot be stored as {path}: {error.strerror}; make room") from error
    return {"is_complete": os.path.exists(path)}


def replace_paths_with_uploads(work: dict[str, Any], stored_work: dict[str, Any] | None) -> list[str]:
    """Replace the local paths in ``work`` with references to archives that were uploaded earlier.

    ``work`` is a configuration of jobs and Serve applications. The references are copied from ``stored_work``, an
    earlier configuration. Returns the names of the jobs and applications that have no earlier upload.
    """
    stored_references, names_without_upload = find_path_references(stored_work) if stored_work else {}, []
    for location, reference in find_path_references(work).items():
        if reference.is_controller_path and location in stored_references:
            reference.set_value(stored_references[location].value)
        elif reference.is_controller_path:
            names_without_upload.append(f"{location[0]} {location[1]}")
    return names_without_upload


def publish_packages(spec: NodeSpec, ray_api: RayRestClient, work: dict[str, Any]) -> None:
    """Upload the code archives of the given jobs and Serve applications to Ray's GCS. Raises WorkError."""
    for name in _get_package_names(work):
        try:
            with open(_get_package_path(spec, name), "rb") as file:
                data = file.read()
        except OSError as error:
            raise WorkError(
                f"the uploaded directory {error.filename} cannot be read: {error.strerror}; "
                "upload it again with 'sage-cluster reconcile'"
            ) from error
        ray_api.call("PUT", PACKAGES_API_PATH + PACKAGE_URI_PREFIX.replace("://", "/") + name, data)


def remove_unused_packages(spec: NodeSpec, head_address: str, *active_work_configs: dict[str, Any] | None) -> None:
    """Delete all uploaded code archives except those used by ``active_work_configs``.

    The archives are deleted from the disk and from the GCS. This package's gRPC client does not support TLS, so a GCS
    that uses TLS keeps its copies until the GCS restarts.
    """
    used_names = {name for work in active_work_configs if work for name in _get_package_names(work)}
    for name in set(cluster_files.list_names_without_prefix(spec, PACKAGE_FILE_PREFIX)) - used_names:
        with suppress(OSError, ValueError):
            os.unlink(_get_package_path(spec, name))
            request = grpc_call.encode_field(1, (PACKAGE_URI_PREFIX + name).encode())
            token = read_stored_token(spec["temp_dir"])
            grpc_call.call_unary_method(
                head_address, spec["head_port"], GCS_DELETE_METHOD, request, spec["answer_timeout"], token
            )


def _get_package_names(work: dict[str, Any]) -> set[str]:
    return {reference.package_name for reference in find_path_references(work).values()} - {""}


def _get_package_path(spec: NodeSpec, name: str) -> str:
    return f"{cluster_files.get_cluster_data_dir(spec)}/{PACKAGE_FILE_PREFIX}{name}"
