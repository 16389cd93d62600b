"""Run an application's command on the head node, as ``ray job submit`` does, but without the dashboard.

The settings are read from the environment variable SAGE_LAUNCH, a JSON object with these keys:

- ``command``: the shell command.
- ``environment``: the command's environment variables.
- ``secrets_script``: an optional script that sets the secret ones among them, and then runs its arguments.
- ``archive``: the zipped working directory. A ``link.sh`` beside it links the mounts into it.
- ``runtime_env``: further keys for the job's runtime environment.
- ``ray_directory``: Ray's directory on the node, which is used to find the cluster's raylet.
- ``results``: glob patterns. The files that already match are listed in ``stale.json``.
- ``shared``: an optional shared directory, which is emptied before the command runs.

If an archive is given on the command line, the script only unpacks that archive.
"""

from __future__ import annotations

import glob
import json
import os
import shutil
import subprocess
import sys
import zipfile
from contextlib import suppress
from pathlib import Path
from typing import Any

ENV_VARS_FROM_RAYLET = ("PATH", "PYTHONPATH", "LD_LIBRARY_PATH")


def read_raylet_environment(ray_directory: str) -> dict[str, str]:
    """Read PATH, PYTHONPATH and LD_LIBRARY_PATH from the environment of the running raylet.

    Ray's workers inherit these variables and use them to find deployed packages. A job started by ``ray job submit``
    inherits them too, so this launcher passes them to the application's command.
    """
    for process_directory in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            is_raylet = (process_directory / "comm").read_text().strip() == "raylet"
            if is_raylet and os.fsencode(ray_directory) in (process_directory / "cmdline").read_bytes():
                entries = (
                    entry.partition("=")
                    for entry in os.fsdecode((process_directory / "environ").read_bytes()).split("\0")
                )
                return {name: value for name, _, value in entries if name in ENV_VARS_FROM_RAYLET}
    return {}


def extract_archive(archive: str) -> Path:
    """Extract an archive into a fresh directory, and return that directory.

    The path is the same on every node, because a driver may pass absolute paths to its tasks.
    """
    directory = Path(archive).with_name("work")
    shutil.rmtree(directory, ignore_errors=True)
    with zipfile.ZipFile(archive) as zip_file:
        for member in zip_file.infolist():
            Path(zip_file.extract(member, directory)).chmod(member.external_attr >> 16 & 0o777 | 0o600)
    if (link_script := directory.with_name("link.sh")).exists():
        subprocess.run(["/bin/sh", link_script, "true"], cwd=directory, check=True)
    return directory


def exec_application_command(launch_settings: dict[str, Any]) -> None:
    directory = extract_archive(launch_settings["archive"])
    Path("work").symlink_to(directory)
    if launch_settings["shared"]:
        shutil.rmtree(launch_settings["shared"], ignore_errors=True)
        Path(launch_settings["shared"]).mkdir()
    stale_files = {
        name: Path(name).stat().st_ctime_ns
        for pattern in launch_settings["results"]
        for name in glob.glob(str(Path(glob.escape(str(Path("work").absolute())), pattern)), recursive=True)  # noqa: PTH207 - it may be absolute
        if Path(name).is_file()
    }
    Path("stale.json").write_text(json.dumps(stale_files), encoding="utf-8")
    runtime_env = {"working_dir": Path(launch_settings["archive"]).as_uri(), "env_vars": launch_settings["environment"]}
    raylet_environ = read_raylet_environment(launch_settings["ray_directory"])
    variables = {**launch_settings["environment"], **launch_settings.get("driver_environment", {})}
    environ = {**os.environ, **raylet_environ, **variables}
    environ["PATH"] = f"{Path(sys.executable).parent}:{environ.get('PATH', '')}"
    application_python_paths = [str(directory / entry) for entry in variables.get("PYTHONPATH", "").split(":") if entry]
    environ["PYTHONPATH"] = ":".join(
        filter(None, (str(directory), *application_python_paths, raylet_environ.get("PYTHONPATH"), str(Path.cwd())))
    )
    environ.setdefault("RAY_RUNTIME_ENV_HOOK", "sage_runtime_env.without_packages")
    environ["PYTHONUNBUFFERED"] = "1"
    environ["RAY_JOB_CONFIG_JSON_ENV_VAR"] = json.dumps({"runtime_env": runtime_env | launch_settings["runtime_env"]})
    environ["RAY_OVERRIDE_JOB_RUNTIME_ENV"] = "1"
    os.chdir(directory)
    shell = shutil.which("bash") or "/bin/sh"
    wrapper = [shell, script] if (script := launch_settings.get("secrets_script")) else []
    os.execve(shell, [*wrapper, shell, "-c", launch_settings["command"]], environ)  # noqa: S606 - the user's own command


if __name__ == "__main__":
    if sys.argv[1:]:
        extract_archive(sys.argv[1])
    else:
        exec_application_command(json.loads(os.environ.pop("SAGE_LAUNCH")))
