"""Words for SSH whose connections are played."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from sage_harness.context import Context
from SageLibrary.selftest.keywords.connection import ConnectionKeywords


def test_a_first_contact_is_one_though_an_earlier_run_left_its_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    known_hosts = tmp_path / "accepted_known_hosts"
    known_hosts.write_text("worker-1 ssh-ed25519 the key of another lab\n")
    found: list[str] = []

    @contextmanager
    def pool(_: ConnectionKeywords, changes: dict[str, Any]) -> Iterator[SimpleNamespace]:
        found.append(Path(changes["known_hosts"]).read_text())
        yield SimpleNamespace(run=lambda *_, **__: None)

    monkeypatch.setattr(ConnectionKeywords, "_open_ssh_pool", pool)
    words = ConnectionKeywords(cast("Context", SimpleNamespace()))
    words.new_host_key_should_be_accepted_and_kept("worker-1", known_hosts)
    assert "worker-1" not in found[0]
