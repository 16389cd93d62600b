"""The variable RAY_ENVIRONMENT sets a variable of Ray on all nodes, or gives the lab's cluster a token."""

from unittest.mock import Mock

import pytest

from sage_harness.context import Context

CONFIG = "head: {host: head, dashboard: false}\ncluster: {auth: false}\n"


@pytest.mark.parametrize(
    ("assignment", "has_token", "environ"),
    [("", False, {}), ("RAY_x=1", False, {"RAY_x": "1"}), ("RAY_AUTH_MODE=token", True, {})],
)
def test_only_a_run_that_asks_for_a_token_has_one(tmp_path, monkeypatch, assignment, has_token, environ):
    for name in ("start_host_namespace_thread", "make_lab_environment", "StallMonitor"):
        monkeypatch.setattr(f"sage_harness.context.{name}", Mock())
    path = tmp_path / "config.yaml"
    path.write_text(CONFIG)
    context = Context()
    context.attach_lab(Mock(config_path=path, directory=tmp_path, nodes=[], slowdown=1), ray_env_assignment=assignment)
    context.restore_initial_configuration()
    config = context.cluster.config.load()
    context.detach_lab()
    assert (bool(config.cluster.auth_token_path), config.head.env, config.worker.env) == (has_token, environ, environ)
    assert path.read_text() == CONFIG
