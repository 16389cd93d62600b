"""Find the RayJob or RayService in a file of Kubernetes documents, and read it."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

from sage_apps.spec.kuberay.config_maps import read_config_map
from sage_apps.spec.kuberay.documents import (
    CONFIG_MAP,
    RAY_CLUSTER,
    RAY_JOB,
    RAY_SERVICE,
    YAML_READER,
    Document,
    get_metadata,
    read_documents,
    share_namespace,
)
from sage_apps.spec.kuberay.groups import NodeGroup, list_other_keys, read_group
from sage_apps.spec.kuberay.variables import RAY_SERVICE_TIMEOUTS
from sage_apps.spec.mounts import Mount
from sage_apps.spec.secrets import names_secret
from sage_cli.yaml_reader import YamlError

_RAY_IMAGE_PATTERN = re.compile(r"(?:^|/)(?P<maker>rayproject/|anyscale/)?ray(?:-ml|-llm)?:(?P<tag>2\.\d+\.\d+)")
_SPEC_KEYS = {"entrypoint", "runtimeEnvYAML", "serveConfigV2"}
_CLUSTER_KEYS = {"rayVersion", "headGroupSpec", "workerGroupSpecs", "gcsFaultToleranceOptions"}
_JOB_RUNTIME_ENV_KEYS = {"pip", "uv", "env_vars", "working_dir"}


@dataclass(frozen=True)
class Manifest:
    """A RayJob or RayService. ``groups`` begins with the head, and is empty if no cluster is described."""

    path: Path
    kind: str
    entrypoint: str
    config: dict[str, Any]
    """A job's runtime environment, or a service's Serve config."""
    groups: Sequence[NodeGroup]
    ray_version: str
    has_gcs_fault_tolerance: bool
    ignored: Sequence[str]
    """The settings of the manifest that a lab does not use."""
    selected_cluster: str = ""
    """The name of the RayCluster in a job's ``clusterSelector``."""

    @property
    def variables(self) -> dict[str, str]:
        """The application's environment variables from all containers. The last group that sets one wins."""
        return {name: value for group in self.groups for name, value in group.variables.items()}

    @property
    def driver_variables(self) -> dict[str, str]:
        """The head's values that differ from `variables`, for a job's driver. A secret has one value everywhere."""
        common = self.variables
        return {
            name: value
            for name, value in (self.groups[0].variables if self.groups and self.kind == RAY_JOB else {}).items()
            if value != common[name] and not names_secret(value) and not names_secret(common[name])
        }

    @property
    def remote_working_directories(self) -> list[str]:
        """The URLs from which Ray would download the code, without their passwords and signatures."""
        sections = [one.get("runtime_env") or {} for one in self.config.get("applications", ())] or [self.config]
        urls = (str(section.get("working_dir", "")) for section in sections)
        return list(dict.fromkeys(re.sub(r"(?<=://)[^/]*@|\?.*", "", url) for url in urls if "://" in url))

    def add_mounts_to(self, mounts: Sequence[Mount]) -> tuple[Mount, ...]:
        """Return these mounts, followed by the ConfigMaps at all other places."""
        by_target = {
            PurePosixPath(place): Mount(source, PurePosixPath(place), is_head_only=group is self.groups[0])
            for group in self.groups
            for place, source in group.volumes.items()
        }
        return tuple((by_target | {mount.target: mount for mount in mounts}).values())


def read_manifest(path: Path) -> Manifest | None:
    """Return the first RayJob or RayService of a file, or None if it has no Kubernetes document. Raises ValueError."""
    documents = read_documents(path)
    if not documents:
        return None
    if not (main := next((one for one in documents if one["kind"] in {RAY_JOB, RAY_SERVICE}), None)):
        kinds = [document["kind"] for document in documents]
        if RAY_CLUSTER not in kinds and re.search(r"\bimport_path\b", YAML_READER.read_text(path)):
            return None  # Serve ignores unknown keys of its config, such as 'kind'
        kind = RAY_CLUSTER if RAY_CLUSTER in kinds else kinds[0]
        raise ValueError(f"{path} has the document {kind}, but no application; name a RayJob or a RayService")
    try:
        return _build_manifest(path, main, [document for document in documents if document is not main])
    except YamlError:
        raise
    except (AttributeError, LookupError, OverflowError, RecursionError, TypeError, ValueError) as error:
        problem = f"it lacks {error}" if isinstance(error, KeyError) else str(error)
        raise ValueError(f"{path} is not a valid {main['kind']}: {problem}; check it with kubectl --dry-run") from error


def _build_manifest(path: Path, document: Document, others: Sequence[Document]) -> Manifest:
    spec, is_job = document["spec"], document["kind"] == RAY_JOB
    config_key = "runtimeEnvYAML" if is_job else "serveConfigV2"
    config_text = spec.get(config_key) or "" if is_job else spec[config_key]
    config = dict(YAML_READER.parse(f"{path}, {config_key}", config_text)[1] or {})
    neighbours = [other for other in others if share_namespace(document, other)]
    # KubeRay looks a selected cluster up by its name, not by labels, and then does not use the job's own.
    if selected_name := str((spec.get("clusterSelector") or {}).get("ray.io/cluster") or ""):
        owner = _index_by_name(neighbours, RAY_CLUSTER).get(selected_name, {})
        cluster_key, cluster = "clusterSelector", owner["spec"] if owner else {}
    else:
        cluster_key = "rayClusterSpec" if spec.get("rayClusterSpec") else "rayClusterConfig"
        owner, cluster = document, spec.get(cluster_key) or {}
    groups = _read_groups(cluster, neighbours, is_service=not is_job)
    annotations = get_metadata(owner, "annotations") or {}
    other_runtime_env_keys = list_other_keys(config, _JOB_RUNTIME_ENV_KEYS) if is_job else []
    ignored = [
        *list_other_keys(spec, {*_SPEC_KEYS, cluster_key}),
        *list_other_keys(cluster, _CLUSTER_KEYS),
        *(f"{config_key}.{key}" for key in other_runtime_env_keys),
        *(name for group in groups for name in group.ignored),
        *(f"the document {other['kind']}" for other in others if other["kind"] != CONFIG_MAP and other is not owner),
    ]
    return Manifest(
        path,
        document["kind"],
        (spec.get("entrypoint") or "").strip(),
        config,
        groups,
        _find_ray_version(groups[0].image if groups else "", str(cluster.get("rayVersion") or "")),
        cluster.get("gcsFaultToleranceOptions") is not None
        or str(annotations.get("ray.io/ft-enabled")).lower() == "true",
        list(dict.fromkeys(ignored)),
        selected_name,
    )


def _index_by_name(documents: Sequence[Document], kind: str) -> dict[str, Document]:
    return {get_metadata(document, "name") or "": document for document in documents if document["kind"] == kind}


def _read_groups(cluster: Document, documents: Sequence[Document], *, is_service: bool) -> list[NodeGroup]:
    config_maps = {name: read_config_map(one) for name, one in _index_by_name(documents, CONFIG_MAP).items()}
    groups = [read_group(cluster.get("headGroupSpec") or {}, config_maps, is_head=True)] if cluster else []
    groups += [read_group(one, config_maps, is_head=False) for one in cluster.get("workerGroupSpecs") or ()]
    if is_service:
        for group in groups:
            group.ray_variables = RAY_SERVICE_TIMEOUTS | group.ray_variables
    return groups


def _find_ray_version(image: str, declared_version: str) -> str:
    """Return the release in the image, or "" if it is unknown.

    ``rayVersion`` installs nothing, so the tag of Ray's own image overrides it. A team's tag may be any version.
    """
    match = _RAY_IMAGE_PATTERN.search(image)
    return match["tag"] if match and (match["maker"] or not declared_version) else declared_version
