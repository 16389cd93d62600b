"""Calls SAGE's managers under coverage. It runs on a lab's head, in the bundle, and imports nothing of this project.

The request is in ``request.json``. SAGE's output goes to standard error, and an answer to standard output.
"""

from __future__ import annotations

import importlib
import io
import json
import os
import re
import sys
from contextlib import redirect_stdout
from pathlib import Path
from types import ModuleType
from typing import Any

MODULES = {
    "cluster": "sage.cli.commands.platform.cluster",
    "head": "sage.cli.commands.platform.head",
    "worker": "sage.cli.commands.platform.worker",
    "config": "sage.cli.management.config_manager",
    "deployment": "sage.cli.management.deployment_manager",
}
OLDER_MODULES = {name: f"cli.{name}_manager" for name in MODULES}
"""The modules of a checkout that has its command line in sage-kernel."""
_STATUS_PATTERN = re.compile(r"(?:Ray Head节点|Worker节点 (\S+) )(正在运行|未运行)")


def list_modules(bundle: Path) -> dict[str, str]:
    return OLDER_MODULES if (bundle / "packages/cli").is_dir() else MODULES


def list_module_files(bundle: Path) -> list[str]:
    """Return the source files of the five managers, relative to the bundle."""
    return [f"packages/{name.replace('.', '/')}.py" for name in list_modules(bundle).values()]


def _import_manager(name: str) -> Any:  # noqa: ANN401 - SAGE's module
    """Import a manager without its parent packages' code, which loads all of SAGE's other commands."""
    *parents, _ = (module_name := list_modules(Path())[name]).split(".")
    for count in range(1, len(parents) + 1):
        parent = sys.modules.setdefault(".".join(parents[:count]), ModuleType(".".join(parents[:count])))
        parent.__path__ = [str(Path("packages", *parents[:count]).absolute())]
    return importlib.import_module(module_name)


def _write_settings(settings: dict[str, Any]) -> None:
    """Have SAGE make its default file, and save the lab's settings in it."""
    manager = _import_manager("config").get_config_manager()
    manager.create_default_config()
    config = manager.load_config()
    manager.save_config({**config, **{name: {**config.get(name, {}), **values} for name, values in settings.items()}})


def _run_command(*arguments: str) -> int:
    try:
        _import_manager("cluster").app(list(arguments))
    except SystemExit as error:
        if isinstance(error.code, str):
            sys.stderr.write(f"{error.code}\n")
        return int(bool(error.code))
    return 0


def _list_running_nodes(settings: dict[str, Any]) -> list[str]:
    """Return the nodes that SAGE's status calls running. Exits if it fails, or leaves out a node."""
    with redirect_stdout(io.StringIO()) as output:
        exit_status = _run_command("status")
    sys.stderr.write(output.getvalue())
    head = settings["head"]["host"]
    states = {name or head: state for name, state in _STATUS_PATTERN.findall(output.getvalue())}
    if missing := [name for name in (head, *(one["host"] for one in settings["ssh"]["workers"])) if name not in states]:
        sys.exit(f"SAGE's status says nothing about {', '.join(missing)}")
    if exit_status:
        sys.exit("SAGE's status failed")
    return [name for name, state in states.items() if state == "正在运行"]


def _serve(action: str, arguments: list[str], settings: dict[str, Any]) -> tuple[int, list[str]]:
    """Return an action's exit status and its answer."""
    if action == "list":  # of the file as SAGE has left it
        hosts = _import_manager("config").get_config_manager().get_workers_ssh_hosts()
        return 0, [f"{host}:{port}" for host, port in hosts]
    _write_settings(settings)
    if action == "status":
        return 0, _list_running_nodes(settings)
    if action == "add-host":
        return int(not _import_manager("config").get_config_manager().add_worker_ssh_host(arguments[0], 22)), []
    if action == "run":
        host, port, command, seconds = arguments
        return int(not _import_manager("worker").execute_remote_command(host, int(port), command, float(seconds))), []
    return _run_command(*arguments), []


def main() -> int:
    sys.path.insert(0, str(Path("libraries").absolute()))  # not PYTHONPATH, which Ray would inherit
    answers = os.fdopen(os.dup(sys.stdout.fileno()), "w")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    sys.stdout = sys.stderr
    coverage = importlib.import_module("coverage").Coverage(include=list_module_files(Path()), config_file=False)
    coverage.set_option("run:relative_files", True)
    coverage.set_option("run:disable_warnings", ["no-data-collected", "no-ctracer"])
    coverage.start()
    try:
        exit_status, lines = _serve(**json.loads(Path("request.json").read_bytes()))
    finally:
        coverage.stop()
        coverage.save()
    with answers:
        answers.writelines(f"{line}\n" for line in lines)
    return exit_status


if __name__ == "__main__":
    sys.exit(main())
