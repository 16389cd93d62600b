"""Follows the advice of a refused upload as a user does."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from sage_cluster.errors import DeploymentError


def paste_refusal(upload: Callable[[Path], object], root: Path, action: str) -> list[str]:
    """Paste the printed blocks that "send" or "omit" into the files that they name, and return their patterns."""
    with pytest.raises(DeploymentError, match="nothing was sent") as refusal:
        upload(root)
    patterns = []
    for block in str(refusal.value).split("\n\n"):
        if heading := re.match(rf"# To {action} them, add to (.*):", block):
            with Path(heading[1]).open("a", encoding="utf-8") as file:
                file.write(f"\n{block}\n")
            patterns += [line for line in block.splitlines() if not line.startswith("#")]
    return patterns
