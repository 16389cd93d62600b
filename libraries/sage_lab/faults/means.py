"""The two fault injectors. `OnNodeInjector` runs code on the target node, and `OffNodeInjector` acts from outside."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import PurePosixPath

from sage_lab.faults.agent import Response, call_on_node
from sage_lab.faults.errors import FaultOptionError
from sage_lab.faults.kinds import Options, Plan
from sage_lab.faults.on_node import main
from sage_lab.faults.on_node.effect import Effect
from sage_lab.faults.on_node.protocol import EffectRequest
from sage_lab.files import RAY_TEMP_DIRECTORY
from sage_lab.lab import Lab

NodeProbe = Callable[[Lab, str, Plan], str]
"""A function that checks a node from outside. It returns the problem found, or an empty string if there is none."""
PrepareHook = Callable[[Lab, str, str, tuple[str, ...], Options], Plan]
"""A function that collects data for a fault before it is injected. It takes the arguments of `Injector.prepare`."""


@dataclass(frozen=True)
class OnNodeInjector:
    """Injects a fault by running an `Effect` subclass on the target node.

    ``effect_class`` is that subclass. It receives the fault's options and ``static_parameters``, which are the same for
    every injection.

    Injection and recovery are each verified in two steps. First, a new process on the node runs the effect's own check.
    Then this machine calls ``effective_probe`` after injection, or ``recovered_probe`` after healing.
    """

    effect_class: type[Effect]
    static_parameters: Plan = field(default_factory=dict)
    effective_probe: NodeProbe = lambda _lab, _node, _plan: ""
    recovered_probe: NodeProbe = lambda _lab, _node, _plan: ""
    lasts: bool = False
    """Whether the fault changes the node's disk, and therefore remains after the node loses power."""
    on_node: bool = True

    def prepare(self, lab: Lab, node: str, fault: str, targets: tuple[str, ...], options: Options) -> Plan:
        plan = {**self.static_parameters, **options, **self._get_extra_parameters(lab, node, fault, targets, options)}
        return self._call_on_node(lab, node, main.prepare, fault, plan)["plan"]

    def inject(self, lab: Lab, node: str, fault: str, plan: Plan, lease: float) -> float:
        called_at = time.monotonic()
        injected_at = self._call_on_node(lab, node, main.inject, fault, plan, lease)["injected_at"]
        # Containers share this machine's clock. For a node with its own clock, fall back to the time of the call.
        return injected_at if called_at <= injected_at <= time.monotonic() else called_at

    def heal(self, lab: Lab, node: str, fault: str, plan: Plan) -> None:
        self._call_on_node(lab, node, main.heal, fault, plan)

    def effective(self, lab: Lab, node: str, fault: str, plan: Plan) -> str:
        problem = self._call_on_node(lab, node, main.check_effect, fault, plan)["seen"]
        return problem or self.effective_probe(lab, node, plan)

    def recovered(self, lab: Lab, node: str, fault: str, plan: Plan) -> str:
        problem = self._call_on_node(lab, node, main.check_recovery, fault, plan)["seen"]
        return problem or self.recovered_probe(lab, node, plan)

    def _call_on_node(
        self,
        lab: Lab,
        node: str,
        function: Callable[[EffectRequest], Response],
        fault_id: str,
        plan: Plan,
        lease_seconds: float = 0.0,
    ) -> Response:
        module_name = self.effect_class.__module__
        request: EffectRequest = {
            "effect": (module_name, self.effect_class.__name__),
            "fault": fault_id,
            "plan": plan,
            "lease": lease_seconds,
        }
        return call_on_node(lab, node, function, request, extra_module=module_name)

    def _get_extra_parameters(
        self, lab: Lab, node: str, fault: str, targets: tuple[str, ...], options: Options
    ) -> Plan:
        """Return additional fault parameters to send to the node.

        Subclasses override this method to supply values that the node cannot compute itself.
        """
        del lab, node, fault, targets, options
        return {}


@dataclass(frozen=True)
class TempDirInjector(OnNodeInjector):
    """Injects a fault into the option ``directory``. On a shared machine, that must be a temp dir of the lab's Ray."""

    def _get_extra_parameters(
        self, lab: Lab, node: str, fault: str, targets: tuple[str, ...], options: Options
    ) -> Plan:
        del fault, targets
        directories, directory = lab.node(node).own_ray_directories, str(PurePosixPath(options["directory"]))
        if directories is None or directory in directories:
            return {}
        if directories and directory == RAY_TEMP_DIRECTORY:  # the option's default
            return {"directory": directories[0]}
        raise FaultOptionError(
            f"{directory} is not a temp_dir of the lab's configuration, and others use this machine",
            where=node,
            fix="leave the option out, or write 'dedicated: true' in the inventory",
        )


@dataclass(frozen=True)
class OffNodeInjector:
    """Injects a fault from outside the target node, for example by cutting the node's power.

    When the fault's time limit expires, a process on this machine heals it.
    """

    inject_hook: Callable[[Lab, str, Plan], None]
    heal_hook: Callable[[Lab, str, Plan], None]
    effective_probe: NodeProbe
    recovered_probe: NodeProbe
    prepare_hook: PrepareHook = lambda _lab, _node, _fault, _targets, _options: {}
    lasts: bool = True
    on_node: bool = False

    def prepare(self, lab: Lab, node: str, fault: str, targets: tuple[str, ...], options: Options) -> Plan:
        lab.run(node, ["true"])
        return {**options, **self.prepare_hook(lab, node, fault, targets, options)}

    def inject(self, lab: Lab, node: str, fault: str, plan: Plan, lease: float) -> float:
        del fault, lease
        injected_at = time.monotonic()
        self.inject_hook(lab, node, plan)
        return injected_at

    def heal(self, lab: Lab, node: str, fault: str, plan: Plan) -> None:
        del fault
        self.heal_hook(lab, node, plan)

    def effective(self, lab: Lab, node: str, fault: str, plan: Plan) -> str:
        del fault
        return self.effective_probe(lab, node, plan)

    def recovered(self, lab: Lab, node: str, fault: str, plan: Plan) -> str:
        del fault
        return self.recovered_probe(lab, node, plan)
