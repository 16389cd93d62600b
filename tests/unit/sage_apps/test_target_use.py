"""A target counts as used only if its processes show that it serves requests."""

from collections import namedtuple
from types import SimpleNamespace

import pytest

from sage_apps.on_node import await_work
from sage_apps.services import target_use
from sage_apps.services.balancer import Balancer

IDLE, SERVING = "ServeReplica:shop:Model", "ServeReplica:shop:Model.handle_request_with_rejection"
FRONT = "ServeReplica:shop:Front.handle_request_streaming"
Process = namedtuple("Process", "name titles")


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
        ("worker", [IDLE, "Store.get"], ["Store"], True),
        ("worker", [IDLE, "Store>Store.get"], ["store"], True),
        ("worker", ["Store>a call with its own name"], ["Store"], True),
        ("worker", [IDLE, "Store"], ["Store"], False),
        ("worker", ["Store", "StoreFront.get", FRONT], ["Store"], False),
        ("worker", ["Store.get"], [], True),
        ("worker", ["Store"], [], False),
        ("worker", ["Store>"], [], False),
        ("worker", ["IDLE>resize"], [], True),
        ("worker", ["resize>IDLE"], [], True),
        ("head", ["ProxyActor", "Store"], ["Store"], False),
        ("worker", ["ProxyActor", "IDLE"], [], False),
        ("head", ["ProxyActor"], [], True),
        ("head", ["ProxyActor", IDLE], ["Model"], False),
    ],
)
def test_only_a_target_that_serves_is_used(role, titles, names, is_used, monkeypatch):
    """A title "A>B" changes from A to B while it is watched."""
    processes = [Process(str(pid), tuple(title.split(">"))) for pid, title in enumerate(titles)]
    ticks = [0]

    def read_title(process):
        title = process.titles[min(ticks[0], len(process.titles) - 1)]
        return title and f"ray::{title}\0\0"

    def run(argv):
        if argv[0] == "ps":
            return SimpleNamespace(stdout="\n".join(f"{one.name} ray::{one.titles[0]}" for one in processes))
        return SimpleNamespace(returncode=await_work.main(*argv[4:6], "3"))

    def sleep(_):
        ticks[0] += 1

    monkeypatch.setattr(await_work, "read_title", read_title)
    monkeypatch.setattr(await_work, "Path", lambda _: SimpleNamespace(glob=lambda _: processes))
    monkeypatch.setattr(await_work, "time", SimpleNamespace(monotonic=lambda: ticks[0], sleep=sleep))
    monkeypatch.setattr(target_use, "MAX_WAIT_SECONDS", 0)
    balancer, node = Balancer({}), SimpleNamespace(name="it", role=role, python="python", run=run)
    node.own_ray_directories = None
    balancer.used_nodes.add("it")
    assert bool(target_use.describe_idle_target([node], names, balancer, 10)) != is_used
