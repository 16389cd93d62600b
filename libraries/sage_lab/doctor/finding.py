"""The result of checking whether this machine meets one of a lab's requirements."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

LabKind = Literal["container lab", "rootless lab", "VM lab"]


@dataclass(frozen=True)
class Finding:
    """The result of one host check. If the check failed, ``fix`` says how to solve the problem."""

    group: LabKind
    check: str
    good: bool
    found: str
    fix: str = ""
