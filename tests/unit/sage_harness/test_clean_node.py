"""A node is clean unless the cluster's user has left a session or a port there."""

import os
import subprocess
from types import SimpleNamespace

import pytest

from sage_cluster.on_node.session.private_directories import hide_temp_dir
from sage_harness.steps import processes
from tests.support.programs import make_program

OWN_PORT, OTHER_PORT = "LISTEN 0 128 *:6379 *:* uid:100", "LISTEN 0 128 *:22 *:* uid:1000 ino:5"


@pytest.mark.parametrize(
    ("entry", "ss", "is_shared", "message"),
    [
        ("other", f"echo '{OTHER_PORT}'", False, ""),
        ("other", f"echo '{OWN_PORT}'", True, ""),
        ("other", f"echo '{OWN_PORT}'", False, r"listening ports left on head were \*:6379,"),
        ("session_1", "true", True, "session directories left on head were .*my ray/session_1,"),
        ("other", "echo broken >&2; false", False, "ports of head cannot be listed: broken"),
    ],
)
@pytest.mark.parametrize("is_private", [False, True])
def test_only_the_clusters_leftovers_fail(tmp_path, monkeypatch, entry, ss, is_shared, message, is_private):
    (tmp_path / "my ray" / entry).mkdir(parents=True)
    if is_private:
        hide_temp_dir(str(tmp_path / "my ray"))
    make_program(tmp_path / "bin/ss", f"#!/bin/sh\n{ss}")
    make_program(tmp_path / "bin/id", "#!/bin/sh\necho 100")
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.defpath}")
    monkeypatch.setattr(processes, "cluster_processes", lambda *_: [])
    lab = SimpleNamespace(
        run=lambda _, argv: subprocess.run(argv, capture_output=True, text=True, check=False),
        node=lambda _: SimpleNamespace(own_ray_directories=() if is_shared else None),
    )
    if message:
        with pytest.raises(AssertionError, match=message):
            processes.assert_node_is_clean(lab, "head", str(tmp_path / "my ray"))
    else:
        assert processes.assert_node_is_clean(lab, "head", str(tmp_path / "my ray")) is None
