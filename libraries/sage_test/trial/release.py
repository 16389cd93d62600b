"""Choose the Ray release of `sage-test try` for a manifest, and whether its GCS is recoverable."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from importlib.metadata import version

from packaging.specifiers import SpecifierSet
from packaging.version import Version

from sage_apps.spec.kuberay.manifest import Manifest
from sage_apps.spec.versions import (
    LAB_RAY_VERSION_ENV_VAR,
    find_required_ray_release,
    get_allowed_ray_versions,
    get_supported_ray_versions,
    read_declared_requirements,
)
from sage_test.trial.cluster import ClusterOptions

FIRST_RELEASE_WITH_GCS_STORAGE = "2.60.0"
"""The oldest release on which ``recovery.keep_workers`` is known to work."""


@dataclass(frozen=True)
class ReleaseChoice:
    """``pin`` is the release to require, if any. ``differences`` say where the choice departs from the manifest."""

    pin: str
    has_recoverable_gcs: bool
    differences: Sequence[str]


def choose_release(
    manifest: Manifest | None, options: ClusterOptions, requirements: Sequence[str], *, loses_head: bool
) -> ReleaseChoice:
    """Follow the manifest as far as the lab, the options and the requirements allow. Raises ValueError."""
    wanted = manifest.ray_version if manifest else ""
    is_wanted_recoverable = bool(manifest and manifest.has_gcs_fault_tolerance)
    is_recoverable = (
        is_wanted_recoverable if options.has_gcs_fault_tolerance is None else options.has_gcs_fault_tolerance
    )
    needs_storage = is_recoverable and (loses_head or bool(options.has_gcs_fault_tolerance))
    allowed = get_allowed_ray_versions(read_declared_requirements(requirements))
    pin, reason = _choose_pin(wanted, options, allowed, needs_storage=needs_storage) if wanted else ("", "")
    differences = [f"Ray is not {wanted}: {reason}"] * bool(reason)
    release = os.environ.get(LAB_RAY_VERSION_ENV_VAR) or pin
    if is_recoverable and not release:
        release = find_required_ray_release(requirements) or version("ray")
    if is_recoverable and not _has_gcs_storage(release):
        if needs_storage:
            raise ValueError(
                f"a recoverable GCS needs Ray {FIRST_RELEASE_WITH_GCS_STORAGE} or later in a lab, not {release}; "
                f"set {LAB_RAY_VERSION_ENV_VAR} to such a release, or pass --no-gcs-fault-tolerance"
            )
        is_recoverable = False
    if is_wanted_recoverable:
        differences.append(
            "the GCS is stored in RocksDB on the head" if is_recoverable else "the GCS is not fault tolerant"
        )
    return ReleaseChoice(pin, is_recoverable, differences)


def _choose_pin(wanted: str, options: ClusterOptions, allowed: SpecifierSet, *, needs_storage: bool) -> tuple[str, str]:
    """Return the release to require, and the reason if it is not the wanted one."""
    if chosen := os.environ.get(LAB_RAY_VERSION_ENV_VAR):
        return ("", f"{LAB_RAY_VERSION_ENV_VAR} is {chosen}") if chosen != wanted else (wanted, "")
    if not options.is_default_lab:
        return "", "this lab has its own release"
    if not re.fullmatch(r"\d+\.\d+\.\d+", wanted) or not get_supported_ray_versions().contains(wanted):
        return "", f"only ray{get_supported_ray_versions()} is supported"
    if not allowed.contains(wanted):
        return "", f"the application requires ray{allowed}"
    if needs_storage and not _has_gcs_storage(wanted):
        return "", f"a lab's recoverable GCS needs {FIRST_RELEASE_WITH_GCS_STORAGE} or later"
    return wanted, ""


def _has_gcs_storage(release: str) -> bool:
    return Version(release) >= Version(FIRST_RELEASE_WITH_GCS_STORAGE)
