"""A target counts as used only if its processes show that it serves requests."""

import re
from types import SimpleNamespace

import pytest

from SageLibrary.application.services import target_use
from SageLibrary.application.services.balancer import Balancer

IDLE, SERVING = "ServeReplica:shop:Model", "ServeReplica:shop:Model.handle_request_with_rejection"
FRONT = "ServeReplica:shop:Front.handle_request_streaming"


@pytest.mark.parametrize(
    ("role", "titles", "names", "is_used"),
    [
        ("worker", [SERVING], [], True),
        ("worker", ["ServeReplica:shop:model.v2.handle_request"], [], True),
        ("worker", [SERVING], ["ServeReplica"], True),
        ("worker", [IDLE, "ProxyActor"], [], False),
        ("worker", [f"{IDLE}.check_health", "Store"], [], False),
        ("worker", [IDLE, FRONT], [], True),
        ("worker", [IDLE, FRONT], ["Model"], False),
        ("worker", [IDLE, "Store"], ["Store"], True),
        ("worker", ["Store"], [], True),
        ("worker", ["ProxyActor", "IDLE"], [], False),
        ("head", ["ProxyActor"], [], True),
        ("head", ["ProxyActor", IDLE], ["Model"], False),
    ],
)
def test_only_a_target_that_serves_is_used(role, titles, names, is_used, monkeypatch):
    def run(argv):
        if argv[0] == "ps":
            return SimpleNamespace(stdout="\n".join(f"{pid} ray::{title}" for pid, title in enumerate(titles)))
        return SimpleNamespace(returncode=not any(re.match(argv[-2], title) for title in titles))

    monkeypatch.setattr(target_use, "MAX_WAIT_SECONDS", 0)
    balancer, node = Balancer({}), SimpleNamespace(name="it", role=role, python="python", run=run)
    node.own_ray_directories = None
    balancer.used_nodes.add("it")
    assert bool(target_use.describe_idle_target([node], names, balancer, 10)) != is_used
