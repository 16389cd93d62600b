"""Faults that exhaust a node's CPU, memory, process table or file descriptors."""

from __future__ import annotations

import os
from dataclasses import dataclass

from sage_lab.faults.kinds import SHORT_RANDOM_INJECTION, Family, Kind, Option, Options, Plan
from sage_lab.faults.means import OffNodeInjector, OnNodeInjector
from sage_lab.faults.on_node.descriptor_faults import ExhaustedDescriptors
from sage_lab.faults.on_node.resource_faults import CpuHog, MemoryHog
from sage_lab.faults.traits import Traits
from sage_lab.lab import Lab
from sage_lab.providers import Capability
from sage_lab.providers.sshd import read_banner

_SSH_BANNER_TIMEOUT_SECONDS = 0.5


@dataclass(frozen=True)
class MemoryHogInjector(OnNodeInjector):
    """Injects the fault that fills a node's memory.

    This injector sends the node an extra boolean parameter named ``whole``. The parameter is true if the node has its
    own kernel and memory, as a virtual machine does, and false for a container.
    """

    def _get_extra_parameters(
        self, lab: Lab, node: str, fault: str, targets: tuple[str, ...], options: Options
    ) -> Plan:
        del node, fault, targets, options
        return {"whole": not lab.unsupported_reason(Capability.OWN_KERNEL)}


def _why_fork_still_works(lab: Lab, node: str, _: Plan) -> str:
    """Return an error message if a shell or the SSH server can still fork on the node.

    The shell that attempts the fork can itself always start, because ``Lab.run`` creates its process outside the node.
    """
    if lab.run(node, ["sh", "-c", "true & wait"]).returncode == 0:
        return "the node can still start processes"
    try:
        banner = lab.inside(lambda: read_banner(lab.node(node).control_address, _SSH_BANNER_TIMEOUT_SECONDS))
    except OSError:
        return ""
    return f"the SSH server sends its banner: {banner}"


def _why_fork_fails(lab: Lab, node: str, _: Plan) -> str:
    result = lab.run(node, ["sh", "-c", "true & wait"])
    return "" if result.returncode == 0 else f"the node cannot start processes: {result.stderr.strip()}"


KINDS = (
    Kind(
        "cpu hog",
        Family.RESOURCE,
        "Runs busy loops as root.",
        OnNodeInjector(CpuHog),
        (
            Option("processes", os.cpu_count() or 1, "the number of loops", least=1, most=256),
            Option("niceness", 0, "the loops' nice value; that of Ray's workers is 15", least=0, most=19),
        ),
        needs=Capability.DEDICATED_MACHINE,
        at_random=SHORT_RANDOM_INJECTION,
        traits=Traits(loads_cpu=True),
    ),
    Kind(
        "memory hog",
        Family.RESOURCE,
        "Fills the node's memory. Above 100 percent, the kernel kills processes.",
        MemoryHogInjector(MemoryHog),
        (Option("percent", 90, "the total use to reach, relative to the node's limit", least=1, most=110),),
        needs=Capability.DEDICATED_MACHINE,
    ),
    Kind(
        "process table exhausted",
        Family.RESOURCE,
        "Prevents new processes and threads on the node; running ones continue.",
        OffNodeInjector(
            inject_hook=lambda lab, node, _: lab.node(node).limit_processes(1),
            heal_hook=lambda lab, node, _: lab.node(node).limit_processes(None),
            effective_probe=_why_fork_still_works,
            recovered_probe=_why_fork_fails,
            lasts=False,
        ),
        needs=Capability.PROCESS_LIMIT,
    ),
    Kind(
        "file descriptors exhausted",
        Family.RESOURCE,
        "Prevents the raylet from opening more files or connections.",
        OnNodeInjector(ExhaustedDescriptors, {"role": "raylet"}),
    ),
)
