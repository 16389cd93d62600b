"""Runs an application's command on the head as ``ray job submit`` does, also where there is no dashboard.

The variable SAGE_LAUNCH has a JSON object: the shell ``command``, the ``archive`` of the working directory, the
``environment``, the ``ray_directory`` of the cluster's raylet, and the ``shared`` directory to empty first, if any.
With an archive as its argument, it only unpacks that.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import zipfile
from contextlib import suppress
from pathlib import Path
from typing import Any

INHERITED = ("PATH", "PYTHONPATH", "LD_LIBRARY_PATH")


def raylet_environment(ray_directory: str) -> dict[str, str]:
    """The variables by which Ray's workers find deployed packages; a submitted job inherits them too."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            is_raylet = (process / "comm").read_text().strip() == "raylet"
            if is_raylet and os.fsencode(ray_directory) in (process / "cmdline").read_bytes():
                entries = (
                    entry.partition("=") for entry in os.fsdecode((process / "environ").read_bytes()).split("\0")
                )
                return {name: value for name, _, value in entries if name in INHERITED}
    return {}


def unpack(archive: str) -> Path:
    """Unpack afresh, at the same path on every node: drivers pass absolute paths to their tasks."""
    directory = Path(archive).with_name("work")
    shutil.rmtree(directory, ignore_errors=True)
    with zipfile.ZipFile(archive) as files:
        for member in files.infolist():
            Path(files.extract(member, directory)).chmod(member.external_attr >> 16 & 0o777 | 0o600)
    return directory


def launch(order: dict[str, Any]) -> None:
    directory = unpack(order["archive"])
    Path("work").symlink_to(directory)
    if order["shared"]:
        shutil.rmtree(order["shared"], ignore_errors=True)
        Path(order["shared"]).mkdir()
    runtime_env = {"working_dir": Path(order["archive"]).as_uri(), "env_vars": order["environment"]}
    inherited = raylet_environment(order["ray_directory"])
    environ = {**os.environ, **inherited, **order["environment"]}
    environ["PATH"] = f"{Path(sys.executable).parent}:{environ.get('PATH', '')}"
    own = [str(directory / entry) for entry in order["environment"].get("PYTHONPATH", "").split(":") if entry]
    environ["PYTHONPATH"] = ":".join(filter(None, (str(directory), *own, inherited.get("PYTHONPATH"), str(Path.cwd()))))
    environ.setdefault("RAY_RUNTIME_ENV_HOOK", "sage_runtime_env.without_packages")
    environ["PYTHONUNBUFFERED"] = "1"
    environ["RAY_JOB_CONFIG_JSON_ENV_VAR"] = json.dumps({"runtime_env": runtime_env})
    environ["RAY_OVERRIDE_JOB_RUNTIME_ENV"] = "1"
    os.chdir(directory)
    shell = shutil.which("bash") or "/bin/sh"
    os.execve(shell, [shell, "-c", order["command"]], environ)  # noqa: S606 - the user's own command


if __name__ == "__main__":
    if sys.argv[1:]:
        unpack(sys.argv[1])
    else:
        launch(json.loads(os.environ.pop("SAGE_LAUNCH")))
