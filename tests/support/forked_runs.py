"""Running `python -m NAME` in a fork of a process that has imported Robot and the library already.

That import is most of a short run. Tests of imports and signals need `robot_runs.run_module` instead.
"""

from __future__ import annotations

import atexit
import multiprocessing
import os
import runpy
import subprocess
import sys
import tempfile
from pathlib import Path

PRELOADED = ["pytest", "robot.run", "robot.libraries.BuiltIn", "SageLibrary.library"]
SERVER = multiprocessing.get_context("forkserver")
SERVER.set_forkserver_preload(PRELOADED)


def run_forked(argv: list[str], cwd: Path, environ: dict[str, str], seconds: float) -> subprocess.CompletedProcess[str]:
    """Run the module ``argv[0]`` to its end. Raises TimeoutExpired after killing a run that takes longer."""
    with tempfile.TemporaryDirectory() as directory:
        streams = [Path(directory, name) for name in ("stdout", "stderr")]
        process = SERVER.Process(target=_run, args=(argv, cwd, environ, streams))
        process.start()
        process.join(seconds)
        if process.exitcode is None:
            process.kill()
            process.join()
            raise subprocess.TimeoutExpired(argv, seconds)
        return subprocess.CompletedProcess(argv, process.exitcode, *(path.read_text("utf-8") for path in streams))


def _run(argv: list[str], cwd: Path, environ: dict[str, str], streams: list[Path]) -> None:
    for descriptor, path in enumerate(streams, 1):
        with path.open("wb") as file:
            os.dup2(file.fileno(), descriptor)
    os.chdir(cwd)
    os.environ.clear()
    os.environ.update(environ)
    sys.path.insert(0, str(cwd))
    sys.argv = argv
    # A fork ends with os._exit, which would skip the run's own exit handlers. Those of the server are not its to run.
    atexit._clear()
    try:
        runpy.run_module(argv[0], run_name="__main__", alter_sys=True)
    finally:
        atexit._run_exitfuncs()
