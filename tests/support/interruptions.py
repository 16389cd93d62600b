"""Kills a controller at every request of an operation on simulated nodes, and repeats the command."""

import itertools
import multiprocessing
import os
import shutil
import signal

from tests.support.simulated_cluster import SimulatedCluster
from tests.support.wheels import make_wheel

CONFIG = "head: {host: head}\nworkers_ssh_hosts: a,b\nwork: {jobs: {ingest: sleep 9}}\n"
COMMANDS = {
    "start": lambda cluster: cluster.start_cluster(),
    "stop": lambda cluster: cluster.stop_cluster(),
    "restart": lambda cluster: cluster.restart_cluster(),
    "restart --rolling": lambda cluster: cluster.restart_cluster(rolling=True),
    "scale add c": lambda cluster: cluster.scale_cluster("add", "c"),
    "scale remove a": lambda cluster: cluster.scale_cluster("remove", "a"),
    "reconcile": lambda cluster: cluster.reconcile_cluster(),
    "deploy": lambda cluster: cluster.deploy_cluster(),
    "deploy --rollback": lambda cluster: cluster.deployment.rollback(),
    "head move a": lambda cluster: cluster.move_head("a"),
    "head move new": lambda cluster: cluster.move_head("new"),
    "supervisor install --on head": lambda cluster: cluster.install_supervisor(on_head=True),
}


def prepare(cluster, command, *, shares_edits=True):
    alice, bob = (cluster.operator(name, CONFIG) for name in ("alice", "bob"))
    edits = {}
    if command != "start":
        assert alice.start_cluster().success
    if command.startswith("scale"):
        assert alice.install_supervisor(on_head=True).success
    if command.startswith("deploy"):
        *earlier, last = (make_wheel(cluster.directory.parent, {f"{name}.py": b""}, name=name) for name in "wxyz")
        assert all(alice.deployment.deploy(project=wheel).success for wheel in earlier)
        edits = {"deploy.project": str(last)}
    if command.startswith(("restart", "head move")):
        edits = {"worker.num_cpus": 3}
    if command == "reconcile":
        edits = {"workers_ssh_hosts": "b,c", "work.jobs.ingest": "sleep 8"}
    bob.status_cluster()
    for operator, (key, value) in itertools.product((alice, bob) if shares_edits else (alice,), edits.items()):
        operator.config.set(key, value)


def kill_at(cluster, command, number):
    """Run Alice's command until the event with this number. Returns the events so far; None if it ends earlier."""
    log, events = cluster.directory / "events", []

    def on_request(event):
        events.append(event)
        if len(events) > number:
            log.write_text("\n".join(events))
            os.kill(os.getpid(), signal.SIGKILL)

    def run():
        cluster.on_request = on_request
        COMMANDS[command](cluster.operator("alice"))

    process = multiprocessing.get_context("fork").Process(target=run, daemon=True)
    process.start()
    process.join(60)
    assert process.exitcode in (0, -signal.SIGKILL)
    return log.read_text().splitlines() if process.exitcode else None


def outcome(cluster, name):
    operator = cluster.operator(name)
    warnings = [warning for warning in operator.status_cluster().warnings if "no supervisor" not in warning]
    with operator.operations.exclusive("read the record"):
        coordinator = operator.operations.coordination
    recorded = {key: entry.value for key, entry in coordinator.config.compare().recorded_settings.items()}
    return cluster.state(), operator.config.path.read_text(), coordinator.intent.wanted_node_names, recorded, warnings


def check_every_interruption(tmp_path, monkeypatch, command, repeater):
    cluster = SimulatedCluster(tmp_path / "cluster", monkeypatch)
    prepare(cluster, command)
    before, saved = cluster.state(), shutil.copytree(cluster.directory, tmp_path / "saved", symlinks=True)
    assert COMMANDS[command](cluster.operator(repeater)).message == ""
    expected = outcome(cluster, repeater)
    assert expected[0] != before
    # Events alternate between before and after a request. Only Alice's own files differ between after and before.
    for number in itertools.count(0, 1 if repeater == "alice" else 2):
        shutil.rmtree(cluster.directory)
        shutil.copytree(saved, cluster.directory, symlinks=True)
        if not (events := kill_at(cluster, command, number)):
            break
        is_named = any(
            f"sage-cluster {command}" in line for line in cluster.operator(repeater).status_cluster().warnings
        )
        assert is_named or cluster.state() in (before, expected[0]), events
        # A rollback has ended once a witness has heard the release. Another one would go back further.
        if is_named or command != "deploy --rollback" or "after release" not in events:
            assert COMMANDS[command](cluster.operator(repeater)).message == "", events
        assert outcome(cluster, repeater) == expected, events
    assert number > 20
