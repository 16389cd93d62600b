"""Run functions of the package ``sage_lab.faults.on_node`` on a lab node.

Nothing has to be installed on the node. Instead, ``Lab.run`` pipes the source code of all necessary modules to the
node's Python interpreter. The node prints the function's result as one line of JSON.
"""

from __future__ import annotations

import inspect
import json
import re
from collections.abc import Callable, Mapping
from functools import cache
from importlib import import_module
from typing import TypeVar

from sage_lab.faults.errors import NodeRefusedError
from sage_lab.faults.on_node import main, network_faults, observe, ownership
from sage_lab.lab import Lab
from sage_lab.model import Completed
from sage_lab.providers import Machine

Request = TypeVar("Request")
Response = TypeVar("Response", bound=Mapping[str, object])
RESULT_LINE_PREFIX = "sage-lab-answer:"
_ON_NODE_PACKAGE = main.__name__.rpartition(".")[0]
_ON_NODE_IMPORT_PATTERN = re.compile(rf"^from {re.escape(_ON_NODE_PACKAGE)}(\.\w+)? import (.+)$", re.MULTILINE)
_LOADER_TEMPLATE = """
import sys, types
for name in {packages!r}:
    sys.modules[name] = types.ModuleType(name)
    sys.modules[name].__path__ = []
for name, source in {sources!r}:
    package, _, last = name.rpartition(".")
    module = sys.modules[name] = types.ModuleType(name)
    setattr(sys.modules[package], last, module)
    exec(compile(source, name, "exec"), module.__dict__)
module, _, work = sys.argv[1].rpartition(".")
print({answer!r} + sys.modules[{main!r}].run(getattr(sys.modules[module], work), sys.argv[2]))
"""


def call_on_node(
    lab: Lab, node: str, function: Callable[[Request], Response], request: Request, *, extra_module: str = ""
) -> Response:
    """Call ``function(request)`` as root on a node, and return the result.

    The function must belong to the ``on_node`` package, and must take and return JSON values. The module `protocol`
    defines types for those values. ``extra_module`` names an additional module to send to the node.

    Raises NodeRefusedError if the node reports a problem or returns no result. Errors of ``Lab.run`` propagate.
    """
    argv = _build_command(lab.node(node), function, request)
    result = lab.run(node, argv, stdin=build_node_program(function.__module__, extra_module))
    return _read_response(node, function, result)


def find_own_pids(node: Machine) -> set[int] | None:
    """Return the pids of the lab's Ray on a shared machine, or None if the whole machine is the lab's."""
    if node.own_ray_directories is None:
        return None
    function = observe.list_cluster_processes
    result = node.run(_build_command(node, function, {}), stdin=build_node_program(function.__module__, ""))
    return {pid for pid, _ in _read_response(node.name, function, result)["processes"]}


def _build_command(node: Machine, function: Callable[[Request], Response], request: Request) -> list[str]:
    directories = node.own_ray_directories
    prefix = [] if directories is None else ["env", f"{ownership.DIRECTORIES_VARIABLE}={json.dumps(directories)}"]
    return [*prefix, node.python, "-I", "-S", "-", f"{function.__module__}.{function.__name__}", json.dumps(request)]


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


@cache
def build_node_program(*modules: str) -> str:
    """Return the source code of a self-contained program to run on a node.

    The program includes the named modules, and every module that they import from the ``on_node`` package.
    """
    sources: dict[str, str] = {}
    for module in filter(None, (main.__name__, *modules)):
        _collect_module_sources(module, sources)
    package_name_parts = _ON_NODE_PACKAGE.split(".")
    parent_packages = [".".join(package_name_parts[:depth]) for depth in range(1, len(package_name_parts) + 1)]
    return _LOADER_TEMPLATE.format(
        packages=parent_packages, sources=list(sources.items()), answer=RESULT_LINE_PREFIX, main=main.__name__
    )


def _collect_module_sources(module: str, sources: dict[str, str]) -> None:
    """Add the source code of a module to ``sources``. The ``on_node`` modules that it imports are added first."""
    if module in sources:
        return
    source = inspect.getsource(import_module(module))
    for submodule, imported_names in _ON_NODE_IMPORT_PATTERN.findall(source):
        for dependency in [submodule] if submodule else [f".{name.strip()}" for name in imported_names.split(",")]:
            _collect_module_sources(_ON_NODE_PACKAGE + dependency, sources)
    sources[module] = source


def cluster_processes(lab: Lab, node: str) -> list[tuple[int, str]]:
    """List a node's processes that run under the cluster's user account, as (pid, name) pairs.

    Processes of the SSH server are left out, and on a shared machine all but the lab's Ray.
    Raises the same errors as `call_on_node`.
    """
    return [(pid, name) for pid, name in call_on_node(lab, node, observe.list_cluster_processes, {})["processes"]]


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
