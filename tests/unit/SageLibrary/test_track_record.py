"""Published bugs of Ray are judged by the Ray that the nodes have."""

from __future__ import annotations

import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from sage_harness.context import Context
from SageLibrary.keywords import track_record
from SageLibrary.keywords.track_record import KnownRayBugKeywords


def test_the_release_is_that_of_the_nodes_not_of_this_environment(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    config = tmp_path / "config.yaml"
    config.write_text("remote:\n  ray_command: /opt/sage/bin/ray\n", encoding="utf-8")
    asked: list[str] = []

    def run(_: str, argv: list[str], **__: Any) -> SimpleNamespace:
        asked.append(argv[0])
        return SimpleNamespace(stdout="2.49.2\n")

    lab = SimpleNamespace(
        name="lab",
        config_path=config,
        ssh_config_path=tmp_path / "ssh_config",
        topology=SimpleNamespace(ray=None),
        run=run,
        inside=lambda _: subprocess.CompletedProcess(
            [], track_record.BUG_REPRODUCED_EXIT_STATUS, "it is pending for ever\n"
        ),
        down=lambda: None,
    )
    monkeypatch.setattr(track_record, "build_lab", lambda *_: lab)
    keywords = KnownRayBugKeywords(cast("Context", SimpleNamespace()))
    keywords.ray_bug_should_affect_only_listed_releases(55133, until="2.49.2")
    assert asked == ["/opt/sage/bin/python"]
    with pytest.raises(AssertionError, match=r"Ray 2\.49\.2 has this bug, but is outside the listed releases"):
        keywords.ray_bug_should_affect_only_listed_releases(55133, since="2.50.0")
