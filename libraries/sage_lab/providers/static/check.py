"""Check in parallel that existing machines meet a lab's requirements. All problems are reported in one error."""

from __future__ import annotations

import json
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import PurePosixPath
from typing import Any

from sage_lab.errors import LabError, MachineError, NodeStateError
from sage_lab.files import RAY_TEMP_DIRECTORY
from sage_lab.inventory import Inventory, InventoryMachine
from sage_lab.providers.ssh_access import MachineSshClient

_COMMAND_TIMEOUT_SECONDS = 30.0
_PRINT_MACHINE_FACTS_SCRIPT = """
import glob, importlib.metadata, json, os, platform, shutil, sys
try:
    ray = importlib.metadata.version("ray")
except importlib.metadata.PackageNotFoundError:
    ray = ""
command = shutil.which(os.path.expanduser(sys.argv[1])) or ""
links = sorted(os.listdir("/sys/class/net"))
sessions = sorted(glob.glob(glob.escape(sys.argv[2]) + "/session_2*")) if sys.argv[2] else []
facts = {"python": platform.python_version(), "ray": ray, "command": command, "links": links}
print(json.dumps({**facts, "sessions": sessions}))
"""


def check_machines(inventory: Inventory, connections: Mapping[str, MachineSshClient]) -> dict[str, dict[str, Any]]:
    """Check every machine. Raises one MachineError that lists all problems.

    Returns each machine's Python and Ray versions, ``ray`` path and network interfaces, keyed by machine name.
    """
    temp_dir = "" if inventory.dedicated else inventory.temp_dir or ""
    if PurePosixPath(temp_dir) == PurePosixPath(RAY_TEMP_DIRECTORY):
        raise MachineError(
            f"temp_dir is {RAY_TEMP_DIRECTORY}, where every other Ray on these machines starts by default",
            where=inventory.path,
            fix="delete that line, so that the lab gets a directory of its own; or write 'dedicated: true'",
        )
    with ThreadPoolExecutor(max_workers=len(inventory.machines)) as pool:
        facts_and_problems = list(
            pool.map(lambda machine: _inspect_machine(machine, connections[machine.name], temp_dir), inventory.machines)
        )
    facts_by_machine = {
        machine.name: machine_facts
        for machine, (machine_facts, _) in zip(inventory.machines, facts_and_problems, strict=True)
    }
    problems = [problem for _, machine_problems in facts_and_problems for problem in machine_problems]
    for program in ("python", "ray"):
        versions = {
            machine_facts[program].rsplit(".", 1)[0] if program == "python" else machine_facts[program]
            for machine_facts in facts_by_machine.values()
            if machine_facts
        }
        if not problems and len(versions) > 1:
            versions_text = ", ".join(
                f"{name} {machine_facts[program]}" for name, machine_facts in facts_by_machine.items()
            )
            problems.append(f"the versions of {program} differ, and Ray needs the same on all nodes: {versions_text}")
    if problems:
        raise MachineError(
            "\n  ".join([f"{len(problems)} problems with the machines:", *problems]),
            where=inventory.path,
            fix="correct them (a machine has to be on, with its SSH server listening), or take it out of the inventory",
        )
    return facts_by_machine


def _inspect_machine(
    machine: InventoryMachine, connection: MachineSshClient, temp_dir: str
) -> tuple[dict[str, Any], list[str]]:
    temp_dir = temp_dir.replace("{name}", machine.host).replace("{user}", machine.user)
    try:
        result = connection.run(
            [machine.python, "-I", "-c", _PRINT_MACHINE_FACTS_SCRIPT, machine.ray, temp_dir],
            timeout=_COMMAND_TIMEOUT_SECONDS,
        )
        root_check_result = (
            connection.run(["id", "-u"], root=True, timeout=_COMMAND_TIMEOUT_SECONDS)
            if machine.become != "none"
            else None
        )
    except NodeStateError as error:
        # Omit the fix: it is the same for all unreachable machines, so the combined error gives it once.
        return {}, [f"{error.where}: {error.what}"]
    except LabError as error:
        return {}, [str(error).replace("\n", "\n  ")]
    if result.returncode != 0:
        return {}, [f"{machine.name}: python {machine.python!r}: {result.stderr.strip()[-500:]}"]
    facts: dict[str, Any] = json.loads(result.stdout.splitlines()[-1])
    problems = []
    if sessions := facts.pop("sessions"):
        problems.append(
            f"{machine.name}: {sessions[0]} is not of this lab, which would take it over; "
            "delete 'temp_dir' from the inventory, or name an unused directory"
        )
    if not facts["ray"]:
        problems.append(f"{machine.name}: {machine.python} has no Ray")
    if not facts["command"]:
        problems.append(f"{machine.name}: {machine.ray!r} not found; give its path as 'ray'")
    if root_check_result is not None and (root_check_result.returncode != 0 or root_check_result.stdout.strip() != "0"):
        reason = root_check_result.stderr.strip()[-300:] or f"'id -u' says {root_check_result.stdout.strip()}"
        problems.append(f"{machine.name}: no root access by 'become: {machine.become}': {reason}")
    return facts, problems
