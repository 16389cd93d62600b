"""Times each everyday command beside Ray's command for the same thing, on an input and on one of ten times its size.

Ray's commands reach the head directly, while ours log in first. The project has FILES files, of which one is new in
each round, and its job prints five lines for each. Ray's counterpart of `deploy` is the upload of a working directory.
"""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import closing
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, temporary_lab
from benchmarks.samples import Sample, measure_call
from sage_cluster import ClusterManager, ConfigManager

FILES = 200
COMMANDS = {
    "submit": ("submit --no-wait -- true", "job submit --no-wait --working-dir . -- true"),
    "job status": ("job status {job}", "job status {job}"),
    "job logs": ("job logs {job}", "job logs {job}"),
    "status": ("status", "status --address {gcs}"),
    "deploy": ("deploy", "job submit --no-wait --working-dir . -- true"),
}


def compare_commands(lab_name: str, workers: int, repeat: int) -> dict[str, Any]:
    """Return the medians of our wall time and CPU time as ratios to Ray's, by input size and command."""
    ratios: dict[str, Any] = {}
    with temporary_lab(lab_name, workers) as lab, TemporaryDirectory() as directory:
        config, project = ConfigManager(lab.config_path), Path(directory)
        config.set("recovery.enabled", False)
        config.set("deploy.project", directory)
        with closing(ClusterManager(config)) as cluster:
            cluster.start_cluster()
            token, head = cluster.head.token(), config.load().head
        environ = {**os.environ, "SAGE_CONFIG": str(lab.config_path), "no_proxy": "*"}
        environ["RAY_API_SERVER_ADDRESS"] = f"http://{head.host}:{head.dashboard_port}"
        environ |= {"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": token} if token else {"RAY_AUTH_MODE": "disabled"}
        run = partial(_run, project, environ)
        for count in (FILES, 10 * FILES):
            for number in range(count):
                (project / f"part_{number}.py").write_text(f"# {os.urandom(2000).hex()}\n", encoding="utf-8")
            values = {"job": f"job-{count}", "gcs": f"{head.host}:{head.head_port}"}
            run("sage-cluster", f"submit --job-id job-{count} -- seq {5 * count}")
            run("sage-cluster", "deploy")
            for name, lines in COMMANDS.items():
                ours, rays = (line.format(**values) for line in lines)
                pairs = [
                    _measure_pair(project, index, partial(run, "sage-cluster", ours), partial(run, "ray", rays))
                    for index in range(repeat)
                ]
                ratios.setdefault(f"{count} files", {})[name] = result = {
                    "wall": round(median(ours.seconds / rays.seconds for ours, rays in pairs), 2),
                    "cpu": round(median(ours.client_cpu / rays.client_cpu for ours, rays in pairs), 2),
                }
                log(f"{count} files, {name}: {result}")
    return ratios


def _measure_pair(project: Path, round_index: int, *commands: Any) -> list[Sample]:  # noqa: ANN401 - two partials
    samples = {}
    for index in (0, 1) if round_index % 2 else (1, 0):
        (project / "part_0.py").write_text(f"# {os.urandom(8).hex()}\n", encoding="utf-8")
        samples[index] = measure_call("", round_index, commands[index], include_children=True)
        if samples[index].error:
            raise BenchmarkError(samples[index].error, where=str(project), fix="sage-lab doctor")
    return [samples[0], samples[1]]


def _run(project: Path, environ: dict[str, str], program: str, arguments: str) -> dict[str, Any]:
    argv = [str(Path(sys.executable).with_name(program)), *arguments.split()]
    result = subprocess.run(argv, cwd=project, env=environ, capture_output=True, text=True, check=False)
    if result.returncode:
        raise BenchmarkError((result.stdout + result.stderr)[-2000:], where=arguments, fix="sage-lab doctor")
    return {}
