"""A restarted part of Ray gets the raylet's environment."""

from types import SimpleNamespace

import pytest

from sage_cluster.on_node.watching.damage import restart_part
from tests.support.waiting import wait_for


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # the part is meant to outlive its starter
@pytest.mark.parametrize(
    ("role", "variables", "seen"),
    [
        ("client_server", [], "blue 0"),
        ("client_server", ["GRPC_ENABLE_FORK_SUPPORT=1"], "blue 1"),
        ("log_monitor", [], "blue"),
    ],
)
def test_only_the_client_server_loses_the_fork_handlers_that_crash_its_children(tmp_path, role, variables, seen):
    paths = [tmp_path / "out", tmp_path / "err"]
    command = {"argv": ["/bin/sh", "-c", "echo $TEAM $GRPC_ENABLE_FORK_SUPPORT"], "output_paths": paths}
    restart_part({"parts": {role: command}}, role, SimpleNamespace(environ=["TEAM=blue", *variables]))
    wait_for(paths[0].read_text, f"{seen}\n")
