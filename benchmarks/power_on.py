"""Measures the time from power-on until a Serve application answers, with a supervisor on the head and by hand."""

from __future__ import annotations

import json
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from typing import Any

from benchmarks.errors import BenchmarkError
from benchmarks.lab import log
from benchmarks.samples import in_turn, measure
from sage_cli.data import find
from sage_cluster import ClusterManager, ConfigManager, OperationResult
from sage_cluster.deployment.own_package import own_wheels
from sage_cluster.on_node.http_get import http_get
from sage_cluster.waiting import wait_until
from sage_lab import Lab, Topology

UNATTENDED, BY_HAND = "unattended", "by hand"
SECONDS = 900.0
CODE = "/home/sage/shop"
SERVE = {
    "http_options": {"host": "0.0.0.0"},
    "applications": [
        {
            "name": "shop",
            "import_path": "shop:app",
            "runtime_env": {"env_vars": {"PYTHONPATH": f"{CODE}:${{PYTHONPATH}}"}},
        }
    ],
}
LINGER = "systemctl unmask systemd-logind && systemctl start systemd-logind && loginctl enable-linger sage"


def measure_power_on(name: str, workers: int, repeat: int) -> dict[str, Any]:
    """Cut the power of full machines and time their recovery, alternating both variants. Raises BenchmarkError."""
    lab = Lab.up(Topology.of(workers=workers), name, log, provider="uml")
    try:
        with closing(ClusterManager(ConfigManager(lab.config_path))) as manager:
            _prepare(lab, manager)
            samples = []
            for number in range(repeat):
                for way in in_turn((UNATTENDED, BY_HAND), number):
                    with lab.entered():
                        _start_variant(lab, manager, way)
                        for node in lab.nodes:
                            node.power_off()
                        samples.append(measure(way, number, partial(_recover, lab, manager, way), name))
                    log(f"{way}: {samples[-1].seconds:.1f} s {samples[-1].error}")
    finally:
        lab.down()
    return {"workers": workers, "samples": [sample.to_dict() for sample in samples]}


def _prepare(lab: Lab, manager: ClusterManager) -> None:
    manager.config.set("deploy.requirements", ["ray[serve]"])
    manager.config.set("deploy.timeout", SECONDS)
    with lab.entered():
        platforms = manager.deployment.platforms()
    for platform in platforms:
        manager.deployment.fetch(platform)
        own_wheels(platform, manager.config.load().deploy)
    source = find("resources/applications/shop", "shop.py", ".py").read_text(encoding="utf-8")
    with lab.entered():
        _require_success(manager.deploy_cluster())
    for node in lab.nodes:
        _run(lab, node.name, ["sh", "-c", f"mkdir {CODE} && cat > {CODE}/shop.py"], stdin=source)
    _run(lab, "head", ["sh", "-c", f"cat > {CODE}/serve.yaml"], stdin=json.dumps(SERVE))
    _run(lab, "head", ["sh", "-c", LINGER], user="root")


def _start_variant(lab: Lab, manager: ClusterManager, way: str) -> None:
    """Start the cluster, with a supervisor and a declared application only in the unattended variant."""
    manager.config.set("recovery.enabled", way == UNATTENDED)
    manager.config.set("work.serve", SERVE if way == UNATTENDED else None)
    if way == UNATTENDED:
        _require_success(manager.start_cluster(wait=SECONDS))
        _require_success(manager.install_supervisor(on_head=True, wait=SECONDS))
    else:
        _require_success(manager.uninstall_supervisor(wait=SECONDS))
        _require_success(manager.start_cluster(wait=SECONDS))
    for node in lab.nodes:
        _run(lab, node.name, ["sync"])
    manager.close()


def _recover(lab: Lab, manager: ClusterManager, way: str) -> dict[str, Any]:
    with ThreadPoolExecutor(len(lab.nodes)) as executor:
        list(executor.map(lambda node: node.power_on(), lab.nodes))
    if way == BY_HAND:
        _require_success(manager.start_cluster())
        release = "/home/sage/.sage/deploy/current"
        serve = f"{manager.config.get('head.python_path')} -c 'from ray.serve.scripts import cli; cli()'"
        environ = f"PYTHONPATH={release}/site RAY_AUTH_MODE=disabled"
        _run(lab, "head", ["sh", "-c", f"{environ} {serve} deploy {CODE}/serve.yaml"])
    if not wait_until(partial(_answers, lab.node("head").control_address), SECONDS, every=0.25):
        raise BenchmarkError(f"no answer within {SECONDS:g} s", where=way, fix="run robot/team.robot on such a lab")
    return {}


def _answers(address: str) -> bool:
    try:
        return b"42" in http_get(address, 8000, "/?item=3", 5.0)
    except (OSError, ValueError):
        return False


def _run(lab: Lab, node: str, argv: Sequence[str], user: str = "sage", stdin: str | None = None) -> None:
    done = lab.run(node, argv, user=user, timeout=SECONDS, stdin=stdin)
    if done.returncode:
        raise BenchmarkError(done.stderr.strip()[-2000:], where=node, fix="run it alone")


def _require_success(result: OperationResult) -> None:
    if not result.success:
        raise BenchmarkError(result.message, where=result.operation, fix="run it alone")
