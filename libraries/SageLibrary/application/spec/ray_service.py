"""Reads the Serve config of a KubeRay RayService manifest."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from sage_cli.yaml_reader import YamlReader
from sage_cluster.config.ray_yaml import RayYamlConstructor


def read_ray_service_config(file: Path) -> Any:  # noqa: ANN401 - the caller validates it
    """Return the Serve config from a RayService manifest, or None if the file contains no RayService.

    The containers' environment variables are copied into the config if they have literal values. Raises OSError if the
    file is unreadable, and ValueError if it is invalid.
    """
    reader, line_offset = YamlReader(), 0
    for document in re.split(r"(?m)^(?=---)", reader.read_text(file)):
        if "RayService" in document:
            _, manifest = reader.parse(str(file), "\n" * line_offset + document)
            if isinstance(manifest, dict) and manifest.get("kind") == "RayService":
                try:
                    return _extract_serve_config(manifest["spec"], file)
                except (AttributeError, LookupError, TypeError) as error:
                    raise ValueError(f"{file}: the RayService needs spec.serveConfigV2 with 'applications'") from error
        line_offset += document.count("\n")
    return None


def _extract_serve_config(spec: dict[str, Any], file: Path) -> Any:  # noqa: ANN401 - as above
    _, config = YamlReader(constructor_class=RayYamlConstructor).parse(f"{file}, serveConfigV2", spec["serveConfigV2"])
    cluster_config = spec.get("rayClusterConfig") or {}
    container_env_vars = {
        entry["name"]: str(entry["value"])
        for group in (cluster_config.get("headGroupSpec") or {}, *(cluster_config.get("workerGroupSpecs") or ()))
        for container in group.get("template", {}).get("spec", {}).get("containers", [])[:1]
        for entry in container.get("env") or ()
        if "value" in entry and not entry["name"].startswith("RAY_")  # RAY_* describes the Kubernetes cluster
    }
    for application in config["applications"]:
        runtime_env = application.get("runtime_env") or {}
        application["runtime_env"] = {
            **runtime_env,
            "env_vars": container_env_vars | (runtime_env.get("env_vars") or {}),
        }
    return config
