"""The program that goes to a node: it holds what it needs, and nothing else."""

from __future__ import annotations

import subprocess
import sys
from types import SimpleNamespace

import pytest

from sage_cli.node_call.kept import KeptPrograms
from sage_lab import Completed
from sage_lab.faults import agent, catalogue
from sage_lab.faults.errors import NodeRefusedError
from sage_lab.faults.means import OnNodeInjector
from sage_lab.faults.on_node import connection_probe, effect, main, observe
from sage_lab.faults.on_node.protocol import EffectRequest
from sage_lab.machine import commands

EFFECTS = sorted({kind.means.effect_class for kind in catalogue() if isinstance(kind.means, OnNodeInjector)}, key=str)


class NodeHere:
    """This machine, as a lab and as its node."""

    name, python, own_ray_directories = "head", sys.executable, None

    def __init__(self):
        self.provider = SimpleNamespace(programs=KeptPrograms(), scale_timeout=lambda seconds: 10 * seconds)
        self.starts = []

    def node(self, _):
        return self

    def run(self, argv, *, stdin):
        self.starts.append("once")
        done = subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)
        return Completed(tuple(argv), done.returncode, done.stdout, done.stderr)

    def start_connected(self, argv):
        self.starts.append("kept")
        return commands.start_connected(["env", *argv])


@pytest.mark.parametrize("of", [*EFFECTS, observe, connection_probe], ids=lambda one: one.__name__.rpartition(".")[2])
def test_every_program_loads_by_itself(of: object) -> None:
    """Each module finds what it imports, before the effect is looked up in it."""
    needs = getattr(of, "__module__", "") or getattr(of, "__name__", "")
    order: EffectRequest = {"effect": (needs, "NoSuchEffect"), "fault": "ab", "plan": {"x": 1}, "lease": 0}
    with pytest.raises(NodeRefusedError, match="has no attribute 'NoSuchEffect'"):
        agent.call_on_node(NodeHere(), "head", main.prepare, order, extra_module=needs)


def test_an_answer_comes_back() -> None:
    order: EffectRequest = {"effect": (effect.__name__, "Effect"), "fault": "ab", "plan": {"x": 1}, "lease": 0}
    assert agent.call_on_node(NodeHere(), "head", main.prepare, order) == {"plan": {"x": 1}}


def test_what_a_node_cannot_do_is_reported_in_its_own_words() -> None:
    module = "sage_lab.faults.on_node.environment_faults"
    order: EffectRequest = {
        "effect": (module, "MissingPath"),
        "fault": "ab",
        "plan": {"path": "/no/such/file"},
        "lease": 0,
    }
    with pytest.raises(NodeRefusedError, match="/no/such/file is not there"):
        agent.call_on_node(NodeHere(), "head", main.prepare, order, extra_module=module)
    with pytest.raises(
        NodeRefusedError, match=r"(?s)'prepare' ended with status 1 and no answer: .*ModuleNotFoundError"
    ):
        agent.call_on_node(NodeHere(), "head", main.prepare, order)
