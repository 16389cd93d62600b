"""The `objects` workload must not fill the disk when the cluster is slow, or a stall would look like lost work."""

import asyncio
import importlib.util
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from sage_apps.workloads.on_node import executions
from sage_apps.workloads.running import add_imported_neighbours

WORKLOAD = Path(__file__).parents[4] / "resources" / "workloads" / "objects.py"


@pytest.mark.slow
def test_waiting_requests_are_recorded_but_create_no_objects(monkeypatch):
    monkeypatch.setitem(sys.modules, "executions", executions)
    spec = importlib.util.spec_from_file_location("objects", WORKLOAD)
    objects = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(objects)
    objects.held.size, objects.held.references, objects.make = 32, [None] * objects.OBJECTS, Mock()
    requests = [Mock(number=number) for number in range(5 * objects.OBJECTS)]

    async def stall_then_answer():
        stall_ended = asyncio.Event()
        objects.read = SimpleNamespace(remote=lambda *_: stall_ended.wait())
        answers = asyncio.gather(*map(objects.answer, requests))
        await asyncio.sleep(0)
        assert all(request.ask.called for request in requests)
        assert objects.make.remote.call_count == objects.OBJECTS
        stall_ended.set()
        await answers

    asyncio.run(stall_then_answer())
    assert objects.make.remote.call_count == len(requests)


def test_a_workload_is_sent_with_the_neighbours_that_it_imports():
    small = WORKLOAD.with_name("small_objects.py")
    assert add_imported_neighbours([small]) == add_imported_neighbours([small, WORKLOAD]) == [small, WORKLOAD]
