"""How many workers fit into memory depends on what they are: a kernel of one's own takes more."""

from __future__ import annotations

from types import SimpleNamespace

import psutil
import pytest

from SageLibrary.selftest.stress.capacity import estimate_max_workers


def test_fewer_full_machines_than_containers_fit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(psutil, "virtual_memory", lambda: SimpleNamespace(available=22 * 1024**3))
    fits = {}
    for provider in ("container", "uml"):
        monkeypatch.setenv("SAGE_LAB_PROVIDER", provider)
        fits[provider] = estimate_max_workers()
    assert fits == {"container": 25, "uml": 13}
