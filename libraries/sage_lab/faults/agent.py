"""Run functions of the package ``sage_lab.faults.on_node`` on a lab node, through `sage_cli.node_call`.

A function that changes the node gets a process of its own, whose forks may outlive it. The checks share one program.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TypeVar

from sage_cli.node_call.packer import NodePackage, build_python_arguments, encode_message
from sage_cli.node_call.program import Program
from sage_lab.faults import on_node
from sage_lab.faults.errors import NodeRefusedError
from sage_lab.faults.on_node import main, network_faults, observe, ownership
from sage_lab.lab import Lab
from sage_lab.machine.socket_stream import SocketStream
from sage_lab.model import Completed
from sage_lab.providers import Machine

Request = TypeVar("Request")
Response = TypeVar("Response", bound=Mapping[str, object])
RESULT_LINE_PREFIX = "sage-lab-answer:"
ON_NODE = NodePackage(on_node.__name__)
_PROMPT = "sage-lab-ready "
_CHECK_TIMEOUT_SECONDS = 30.0
_ACCEPTANCE_TIMEOUT_SECONDS = 2.0
_IDLE_SECONDS = 120.0


def call_on_node(
    lab: Lab, node: str, function: Callable[[Request], Response], request: Request, *, extra_module: str = ""
) -> Response:
    """Call ``function(request)`` as root on a node, and return the result.

    The function must belong to the ``on_node`` package, and must take and return JSON values. The module `protocol`
    defines types for those values. ``extra_module`` names an additional module to send to the node.

    Raises NodeRefusedError if the node reports a problem or returns no result. Errors of ``Lab.run`` propagate.
    """
    return _call_once(lab.node(node), f"{observe.FAULT_LABEL}={function.__name__}", function, request, extra_module)


def check_node(node: Machine, function: Callable[[object], Response]) -> Response:
    """Call a function that changes nothing, in the program that this process keeps on the node.

    If a fault has ended or starved that program, the function runs as in `call_on_node`, which explains a failure.
    """
    programs = node.provider.programs
    kept_program = programs.get(node.name)
    program = kept_program or _start_program(node)
    result = _ask_program(node, program, function, is_new=not kept_program)
    if result is None:
        programs.retire(node.name, program)
        return _call_once(node, observe.CHECK_LABEL, function, {})
    programs.offer(node.name, program)
    return _read_response(node.name, function, result)


def find_own_pids(node: Machine) -> set[int] | None:
    """Return the pids of the lab's Ray on a shared machine, or None if the whole machine is the lab's."""
    if node.own_ray_directories is None:
        return None
    return {pid for pid, _ in check_node(node, observe.list_cluster_processes)["processes"]}


def _call_once(
    node: Machine, label: str, function: Callable[[Request], Response], request: Request, extra_module: str = ""
) -> Response:
    message = encode_message(ON_NODE.make_request([main.run, function], request, more_modules=[extra_module]))
    return _read_response(node.name, function, node.run(_build_command(node, label), stdin=message))


def _start_program(node: Machine) -> Program:
    stream = SocketStream(node.start_connected(_build_command(node, observe.CHECK_LABEL)))
    return Program(stream, ON_NODE, _PROMPT, RESULT_LINE_PREFIX, observe.CHECK_LABEL)


def _ask_program(node: Machine, program: Program, function: Callable[..., object], *, is_new: bool) -> Completed | None:
    if (number := program.reserve()) is None:
        return None
    timeout = node.provider.scale_timeout(_CHECK_TIMEOUT_SECONDS)
    patience = timeout if is_new else node.provider.scale_timeout(_ACCEPTANCE_TIMEOUT_SECONDS)
    try:
        with suppress(OSError):
            if program.await_prompt(patience):
                program.request(number, [main.run, function], {}, timeout, _IDLE_SECONDS)
                program.give_input(number, "", is_last=True)
                if program.await_acceptance(number, patience):
                    output = program.await_end(number, timeout)
                    return Completed((), 0, "\n".join(output.lines), output.errors) if output.status == 0 else None
        return None
    finally:
        program.forget(number)


def _build_command(node: Machine, label: str) -> list[str]:
    directories = node.own_ray_directories
    prefix = [] if directories is None else ["env", f"{ownership.DIRECTORIES_VARIABLE}={json.dumps(directories)}"]
    return [*prefix, node.python, *build_python_arguments(label, _PROMPT, RESULT_LINE_PREFIX)]


def _read_response(node: str, function: Callable[[Request], Response], result: Completed) -> Response:
    for line in result.stdout.splitlines():
        if line.startswith(RESULT_LINE_PREFIX):
            response: Response = json.loads(line[len(RESULT_LINE_PREFIX) :])
            if "problem" in response:
                raise NodeRefusedError(str(response["problem"]), where=node)
            return response
    output = (result.stderr or result.stdout).strip()[-2000:]
    raise NodeRefusedError(
        f"'{function.__name__}' ended with status {result.returncode} and no answer: {output}",
        where=node,
        fix="check that the node can start processes: 'sage-lab faults active' lists the injected faults",
    )


def cluster_processes(lab: Lab, node: str) -> list[tuple[int, str]]:
    """List a node's processes that run under the cluster's user account, as (pid, name) pairs.

    Processes of the SSH server are left out, and on a shared machine all but the lab's Ray.
    Raises the same errors as `call_on_node`.
    """
    return [(pid, name) for pid, name in check_node(lab.node(node), observe.list_cluster_processes)["processes"]]


def _make_kernel_support_checker(feature: str) -> Callable[[Lab], str]:
    """Return a function that checks whether a lab's kernel has a feature such as ``netem``.

    The returned function gives an error message, or an empty string if the feature works. It tests the feature on one
    running node, and caches the result for each lab.
    """
    error_by_lab_name: dict[str, str] = {}

    def check_kernel_support(lab: Lab) -> str:
        if lab.name not in error_by_lab_name:
            running_node_name = next((node.name for node in lab.nodes if node.health().state == "running"), "")
            if not running_node_name:
                return "no node is running to test it on"
            error_by_lab_name[lab.name] = call_on_node(
                lab, running_node_name, network_faults.probe_kernel_feature, {"what": feature}
            )["refused"]
        return f"this kernel has no {feature} ({error_by_lab_name[lab.name]})" if error_by_lab_name[lab.name] else ""

    return check_kernel_support


check_netem_support = _make_kernel_support_checker("netem")
check_tbf_support = _make_kernel_support_checker("tbf")
check_nftables_support = _make_kernel_support_checker("nftables")
