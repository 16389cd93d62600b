"""The program that goes to a node: it holds what it needs, and nothing else."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Callable

import pytest

from sage_lab import Completed, Lab
from sage_lab.faults import agent, catalogue
from sage_lab.faults.errors import NodeRefusedError
from sage_lab.faults.means import OnNodeInjector
from sage_lab.faults.on_node import connection_probe, effect, main, observe
from sage_lab.faults.on_node.protocol import EffectRequest

EFFECTS = sorted({kind.means.effect_class for kind in catalogue() if isinstance(kind.means, OnNodeInjector)}, key=str)
PREFIX = f"{effect.__name__.rpartition('.')[0]}."


def run(program: str, work: Callable[..., object], order: EffectRequest) -> subprocess.CompletedProcess[str]:
    argv = [sys.executable, "-I", "-S", "-", f"{work.__module__}.{work.__name__}", json.dumps(order)]
    return subprocess.run(argv, input=program, capture_output=True, text=True, check=False)


def modules(program: str) -> list[str]:
    return [name.removeprefix(PREFIX) for name in re.findall(rf"\('({re.escape(PREFIX)}\w+)', ", program)]


@pytest.mark.parametrize("of", [*EFFECTS, observe, connection_probe], ids=lambda one: one.__name__.rpartition(".")[2])
def test_every_program_loads_by_itself(of: object) -> None:
    """The order names an effect that changes nothing: what is tried is that each module finds what it imports."""
    needs = getattr(of, "__module__", "") or getattr(of, "__name__", "")
    order: EffectRequest = {"effect": (effect.__name__, "Effect"), "fault": "ab", "plan": {"x": 1}, "lease": 0}
    done = run(agent.build_node_program(main.__name__, needs), main.prepare, order)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout.removeprefix(agent.RESULT_LINE_PREFIX)) == {"plan": {"x": 1}}


def test_a_module_comes_after_those_that_it_imports_and_alone_with_them() -> None:
    assert modules(agent.build_node_program(main.__name__, connection_probe.__name__)) == [
        "processes",
        "effect",
        "lease",
        "main",
        "connection_probe",
    ]
    everything = modules(agent.build_node_program(main.__name__, observe.__name__))
    assert everything.index("sockets") < everything.index("sshd") < everything.index("observe")
    assert "clock_faults" not in everything


class NodeHere(Lab):
    """A lab whose node is this machine."""

    def __init__(self, problem: str = "") -> None:
        self.problem = problem

    def node(self, name: str) -> NodeHere:  # type: ignore[override]
        return self

    python = sys.executable
    own_ray_directories = None

    def run(self, node: str, argv: list[str], **more: object) -> Completed:  # type: ignore[override]
        done = subprocess.run(argv, input=str(more["stdin"]), capture_output=True, text=True, check=False)
        return Completed(tuple(argv), done.returncode, done.stdout, done.stderr)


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
    with pytest.raises(NodeRefusedError, match=r"(?s)'prepare' ended with status 1 and no answer: .*KeyError"):
        agent.call_on_node(NodeHere(), "head", main.prepare, order)
