"""Models for a target platform, and for the lock file that pins an environment's packages on that platform."""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING, Annotated, NamedTuple

from pydantic import BaseModel, Field

from sage_cluster.errors import NodeError

if TYPE_CHECKING:
    from sage_cluster.deployment.platform import NodePlatform

CONDA_SUBDIR_BY_ARCH = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
TARGET_GLIBC_MINOR_VERSIONS = (28, 17)
"""The minor glibc versions that conda-forge and most wheels are built for."""
# Lock files are read back from the nodes, so these patterns must reject URLs and paths into other directories.
Digest = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
Version = Annotated[str, Field(pattern=r"^[0-9]+(\.[0-9]+)+$")]
CondaPathInChannel = Annotated[str, Field(pattern=r"^[\w-]+/\w[\w.+!-]*\.(conda|tar\.bz2)$")]
WheelFileName = Annotated[str, Field(pattern=r"^\w[\w.]*(-[\w.+!]+){4,5}\.whl$")]


class Platform(NamedTuple):
    """A target platform for packages: a CPU architecture and a glibc version.

    Packages for this platform may require at most glibc 2.N, where N is ``glibc_minor``.
    """

    machine: str
    glibc_minor: int

    @classmethod
    def for_node(cls, node_name: str, architecture: str, libc: str) -> Platform:
        """Return the platform for a node's CPU architecture and C library. Raises NodeError if it is not supported."""
        glibc_match = re.match(r"glibc 2\.(\d{1,3})", libc)
        if (
            architecture not in CONDA_SUBDIR_BY_ARCH
            or not glibc_match
            or int(glibc_match[1]) < min(TARGET_GLIBC_MINOR_VERSIONS)
        ):
            raise NodeError(
                f"Python and Ray cannot be installed on {architecture} with {libc}; nothing was sent",
                where=node_name,
                fix="use Linux on x86_64 or aarch64, with glibc 2.17 or newer",
            )
        return cls(architecture, next(minor for minor in TARGET_GLIBC_MINOR_VERSIONS if minor <= int(glibc_match[1])))

    def __str__(self) -> str:
        return f"{self.machine}-glibc2.{self.glibc_minor}"

    def to_node_platform(self, python_version: str) -> NodePlatform:
        from sage_cluster.deployment.platform import NodePlatform  # noqa: PLC0415 - every start imports this module

        return NodePlatform(python_version, "cp", self.machine, f"glibc 2.{self.glibc_minor}", ())


class EnvironmentLockfile(BaseModel, frozen=True):
    """A lock file that pins an environment's packages for one platform.

    ``conda`` and ``wheels`` map file names to SHA-256 digests. The conda packages are in installation order.
    """

    python: Version
    ray: Version
    conda: dict[CondaPathInChannel, Digest]
    wheels: dict[WheelFileName, Digest]

    @property
    def name(self) -> str:
        """An environment name made of the Python version, the Ray version and a hash of this lock file.

        An environment has one lock file per platform. Only the lock file that was created first determines the
        environment's name.
        """
        digest = hashlib.sha256(self.model_dump_json().encode()).hexdigest()
        return f"python{self.python}-ray{self.ray}-{digest[:6]}"

    @property
    def digest_by_file_name(self) -> dict[str, str]:
        return {name.rpartition("/")[2]: digest for name, digest in (self.conda | self.wheels).items()}
