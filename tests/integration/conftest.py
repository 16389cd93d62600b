"""The order of the tests that use nodes."""

from __future__ import annotations

import pytest

ORDER = ("unit", "sage_lab", "SageLibrary", "sage_cluster")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The lab's tests come first: when they fail, the results of the others say little."""
    items.sort(key=lambda item: next((n for n, part in enumerate(ORDER) if part in item.path.parts[-3:]), len(ORDER)))
