"""The supervisor's own life: what goes wrong in it, or around it, ends neither it nor the watch of a node."""

from __future__ import annotations

import multiprocessing
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from sage_cli.waiting import Deadline
from sage_cluster import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.membership import Membership
from sage_cluster.errors import ConfigError, NodeError, SageError
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.spec import RayNode
from sage_cluster.operation import Kind, Operation
from sage_cluster.operations.journal import Journal
from sage_cluster.ssh.connection import Target
from sage_cluster.supervision import supervisor as supervisor_module
from sage_cluster.supervision.health import RepairAction
from sage_cluster.supervision.incidents import find_last_incidents
from sage_cluster.supervision.repair import RepairOutcome
from sage_cluster.supervision.supervisor import Supervisor
from sage_cluster.supervision.watcher import EventCallback, NodeWatcher
from sage_cluster.supervisor_process import SupervisorProcess
from tests.support.waiting import wait_for

CONFIG = """\
head: {host: head}
workers_ssh_hosts: w1:22,w2:22
recovery: {suspect_after: 0.6, silent_after: 1.2, heartbeat_interval: 0.2, keep_workers: false}
"""
RUNS: dict[str, Any] = {
    "running": ["dashboard", "gcs", "raylet"],
    "stopped": [],
    "health": "ok",
    "node_id": "n",
    "session": "s",
    "nodes": None,
    "dashboard_wanted": False,
}


class Watcher(threading.Thread):
    """In the place of a `NodeWatcher`: its node runs, unless a test has it say something else or die."""

    made: list[Watcher]
    says: dict[str, dict[str, Any]]

    def __init__(self, node: RayNode, _: RayNodes, heartbeat_seconds: float, signal: EventCallback, _size: int) -> None:
        super().__init__(daemon=True)
        self.node = node
        self.heartbeat_seconds = heartbeat_seconds
        self.signal = signal
        self.ended = threading.Event()
        self.requests: list[str] = []
        Watcher.made.append(self)

    def stop(self, successor: RayNode | None = None) -> None:
        self.ended.set()

    def matches_settings(self, node: RayNode, heartbeat_seconds: float) -> bool:
        return (self.node, self.heartbeat_seconds) == (node, heartbeat_seconds)

    def queue_request(self, line: str) -> None:
        self.requests.append(line)

    def run(self) -> None:
        while not self.ended.wait(0.05):
            self.signal(Watcher.says.get(self.node.name, {"heartbeat": RUNS}))


class Repairer:
    """In the place of the one that works on nodes."""

    interruption_count = 0

    def __init__(self, context: ClusterContext) -> None:
        self.context = context

    def repair(self, due: dict[str, Any], _sick=()) -> RepairOutcome:
        raise KeyError("nobody thought of this")

    def interrupt(self) -> None:
        pass


class LongRepairer(Repairer):
    """Works on a node until it is interrupted."""

    def __init__(self, context: ClusterContext) -> None:
        self.context = context
        self.interrupted = threading.Event()

    def repair(self, due: dict[str, Any], _sick=()) -> RepairOutcome:
        self.interrupted.clear()
        with self.context.operations.exclusive(Operation(Kind.REPAIR, f"repair {', '.join(due)}")):
            self.interrupted.wait(60)
        return RepairOutcome(is_deferred=True)

    def interrupt(self) -> None:
        self.interrupted.set()


class Running:
    """A supervisor in a thread, and what it published last."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.views: dict[str, dict[str, Any]] = {}
        self.supervisor = Supervisor(ClusterContext.of(ConfigManager(path)), self.publish)
        self.thread = threading.Thread(target=self.supervisor.run, daemon=True)

    def publish(self, states: dict[str, dict[str, Any]]) -> None:
        self.views = states

    def states(self) -> dict[str, str]:
        return {name: str(view["state"]) for name, view in self.views.items()}

    def events(self, kind: str) -> list[dict[str, Any]]:
        return [event for event in Journal(self.path).last(1000) if event["event"] == kind]


@pytest.fixture
def running(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Running]:
    Watcher.made, Watcher.says = [], {}
    monkeypatch.setattr(supervisor_module, "NodeWatcher", Watcher)
    monkeypatch.setattr(supervisor_module, "Repairer", Repairer)
    path = tmp_path / "config.yaml"
    path.write_text(CONFIG)
    Membership(path).mark_wanted(["head", "w1", "w2"])
    made = Running(path)
    made.thread.start()
    wait_for(made.states, {"head": "running", "w1": "running", "w2": "running"})
    yield made
    made.supervisor.stop()
    made.thread.join(10)
    assert not made.thread.is_alive()


def watchers_of(name: str) -> list[Watcher]:
    return [watcher for watcher in Watcher.made if watcher.node.name == name]


def test_an_answer_of_one_node_ends_neither_the_supervisor_nor_the_watch_of_others(running: Running) -> None:
    Watcher.says["w1"] = {"heartbeat": {"x": 1}}
    wait_for(lambda: [event["part"] for event in running.events("supervisor error")], ["judging w1"])
    Watcher.says["w2"] = {"contact_error": "it is away"}
    wait_for(lambda: running.states()["w2"], "lost")
    del Watcher.says["w1"], Watcher.says["w2"]
    wait_for(running.states, {"head": "running", "w1": "running", "w2": "running"})


def test_it_ends_when_recovery_is_turned_off(running: Running) -> None:
    ConfigManager(running.path).set("recovery.enabled", False)
    running.thread.join(10)
    assert [event["reason"] for event in running.events("supervisor stopped")] == ["recovery.enabled was set to false"]


@pytest.mark.slow
def test_any_part_that_fails_is_reported_once_and_begun_anew(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: Any) -> None:
        raise ZeroDivisionError("once more")

    for part in ("_assess_nodes", "_sync_watchers", "_is_operator_command_running"):
        with monkeypatch.context() as patched:
            before = len(running.events("supervisor error"))
            patched.setattr(running.supervisor, part, fail)
            wait_for(lambda: len(running.events("supervisor error")), before + 1)
            again = time.monotonic() + 0.5
            wait_for(lambda: time.monotonic() > again)  # noqa: B023 - long enough to fail again
        assert len(running.events("supervisor error")) == before + 1
    Watcher.says["w2"] = {"contact_error": "it is away"}
    wait_for(lambda: running.states()["w2"], "lost")


def test_states_that_could_not_be_published_are_published_later(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_: Any) -> None:
        raise OSError("no room")

    with monkeypatch.context() as patched:
        patched.setattr(running.supervisor, "_publish", fail)
        Watcher.says["w2"] = {"contact_error": "it is away"}
        wait_for(lambda: len(running.events("supervisor error")), 1)
        assert running.states()["w2"] == "running"
    wait_for(lambda: running.states()["w2"], "lost")


def test_a_repair_that_fails_in_an_unforeseen_way_is_an_attempt_of_that_node(running: Running) -> None:
    Watcher.says["w1"] = {"heartbeat": {**RUNS, "running": []}}
    wait_for(lambda: "KeyError" in str(running.views["w1"]["tried"]))
    assert running.states()["w2"] == "running"
    assert running.events("supervisor error")[0]["part"] == "repairing w1"


def test_repairs_of_a_node_that_is_healthy_again_are_shown_no_more(running: Running) -> None:
    ConfigManager(running.path).set("recovery.stable_after", 0.5)
    Watcher.says["w1"] = {"heartbeat": {**RUNS, "running": []}}
    wait_for(lambda: running.views["w1"]["tried"] != [])
    del Watcher.says["w1"]
    wait_for(lambda: (running.views["w1"]["state"], running.views["w1"]["tried"]), ("running", []))


def allow_two_attempts(running: Running) -> None:
    running.path.write_text(CONFIG.replace("suspect_after", "attempts: 2, backoff: 0.1, suspect_after"))
    wait_for(lambda: running.supervisor._settings.attempts, 2)


def start_by_an_operator(running: Running, name: str) -> None:
    start = multiprocessing.get_context("fork").Process(target=Membership(running.path).mark_wanted, args=([name],))
    start.start()
    start.join(10)


def test_a_node_that_repairs_do_not_help_is_left_to_an_operator(running: Running) -> None:
    allow_two_attempts(running)
    Watcher.says["w1"] = {"heartbeat": {**RUNS, "running": []}}
    wait_for(lambda: running.states()["w1"], "quarantined")
    assert running.views["w1"]["reason"].startswith("2 repairs did not help (start: KeyError")
    assert [event["node"] for event in running.events("decided")] == ["w1", "w1"]
    del Watcher.says["w1"]
    start_by_an_operator(running, "w1")
    wait_for(lambda: running.views["w1"], {"state": "running", "reason": "", "tried": []})


@pytest.mark.slow
def test_workers_that_were_given_up_without_a_head_come_back_with_it(running: Running) -> None:
    """As after `head stop`, some minutes, and `head start`: the raylets of the workers have ended, too."""
    allow_two_attempts(running)
    Membership(running.path).mark_unwanted(["head"])
    wait_for(lambda: "head" in running.states(), False)
    Watcher.says["w1"] = {"heartbeat": {**RUNS, "running": []}}
    wait_for(lambda: running.states()["w1"], "quarantined")
    start_by_an_operator(running, "head")
    wait_for(lambda: len(running.events("decided")) > 2)


def test_a_repair_waits_for_a_configuration_that_can_be_read(running: Running) -> None:
    """It would fail, and five times so until the node is given up."""
    running.path.write_text("head: {head_port: 99999}\n")
    wait_for(lambda: len(running.events("configuration refused")), 1)
    Watcher.says["w1"] = {"heartbeat": {**RUNS, "running": []}}
    wait_for(lambda: running.states()["w1"], "lost")
    again = time.monotonic() + 0.5
    wait_for(lambda: time.monotonic() > again)  # long enough for a repair
    assert running.events("decided") == []
    running.path.write_text(CONFIG)
    wait_for(lambda: {event["node"] for event in running.events("decided")}, {"w1"})


def test_who_waited_for_an_operation_goes_before_a_repair(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    supervisor, judged = running.supervisor, list[str]()
    supervisor.stop()
    running.thread.join(10)
    busy = iter([True, False, False])
    monkeypatch.setattr(supervisor, "_is_operator_command_running", lambda: next(busy))
    monkeypatch.setattr(supervisor, "_sync_watchers", lambda: None)
    monkeypatch.setattr(supervisor, "_assess_nodes", lambda *_: judged.append("all"))
    supervisor._next_full_assessment = Deadline(0)
    for expected in ([], [], ["all"]):
        supervisor._run_cycle()
        assert judged == expected


def test_a_dashboard_is_run_again_so_often_and_no_more(running: Running) -> None:
    allow_two_attempts(running)
    Watcher.says["head"] = {"heartbeat": {**RUNS, "running": ["gcs", "raylet"], "dashboard_wanted": True}}
    wait_for(lambda: len(running.events("given up")), 1)
    again = time.monotonic() + 0.5
    wait_for(lambda: time.monotonic() > again)  # long enough for one more
    assert [watcher.requests for watcher in watchers_of("head")] == [["respawn dashboard"] * 2]
    assert len(running.events("given up")) == 1
    assert running.states() == {"head": "suspect", "w1": "running", "w2": "running"}


@pytest.mark.slow
def test_a_kept_worker_may_look_for_its_head_only_when_that_was_away(running: Running) -> None:
    running.path.write_text(CONFIG.replace("keep_workers: false", "keep_workers: true, hung_after: 0.1"))
    wait_for(lambda: running.supervisor._settings.keep_workers)
    hangs = {"heartbeat": {**RUNS, "health": "hung"}}
    Watcher.says["w1"] = hangs
    wait_for(lambda: {event["node"] for event in running.events("decided")}, {"w1"})
    Watcher.says["head"] = {"contact_error": "it is away"}
    wait_for(lambda: running.states()["head"], "lost")
    Watcher.says["w2"] = hangs
    wait_for(lambda: running.views["w2"]["reason"], "its raylet hangs: it is looking for its head")


def test_a_repair_gives_way_to_an_operator(running: Running) -> None:
    context = ClusterContext.of(ConfigManager(running.path))
    running.supervisor._repairer = LongRepairer(context)  # type: ignore[assignment]
    Watcher.says["w1"] = {"heartbeat": {**RUNS, "running": []}}
    wait_for(lambda: (holder := context.operations.current()) and holder["operation"], "repair w1")
    running.supervisor.yield_to_operator()
    with context.operations.exclusive("stop w1", wait=10):
        assert running.thread.is_alive()


def test_a_dead_head_does_not_wait_for_the_repair_of_a_worker(running: Running) -> None:
    running.supervisor._repairer = LongRepairer(ClusterContext.of(ConfigManager(running.path)))  # type: ignore[assignment]
    Watcher.says["w1"] = {"heartbeat": {**RUNS, "running": []}}
    wait_for(lambda: [event["node"] for event in running.events("decided")], ["w1"])
    Watcher.says["head"] = {"heartbeat": {**RUNS, "running": []}}
    wait_for(lambda: [event["node"] for event in running.events("decided")], ["w1", "head"])


def test_a_repair_that_gave_way_adds_no_attempt_to_those_that_a_person_forgave(running: Running) -> None:
    supervisor = running.supervisor
    supervisor._apply_repair_outcome({"w1": RepairAction.START}, RepairOutcome(is_deferred=True), supervisor._settings)
    assert supervisor._records_by_node["w1"].attempts == 0


@pytest.mark.parametrize(("blocked", "attempts"), [({"w1"}, 0), (set(), 100)])
def test_a_blocked_repair_does_not_count_but_its_pauses_grow(running: Running, blocked, attempts) -> None:
    supervisor = running.supervisor
    settings = supervisor._settings.model_copy(update={"backoff": 1.0, "backoff_limit": 60.0})
    record = supervisor._records_by_node["w1"]
    for _ in range(100):
        record.attempts += 1
        outcome = RepairOutcome({"w1": "no such name"}, blocked_names=frozenset(blocked))
        supervisor._apply_repair_outcome({"w1": RepairAction.START}, outcome, settings)
    assert record.attempts == attempts
    assert record.next_repair_time > time.monotonic() + 20


def test_the_next_repair_is_due_some_time_after_the_end_of_the_last_one(running: Running) -> None:
    supervisor = running.supervisor
    settings = supervisor._settings.model_copy(update={"backoff": 50.0})
    supervisor._apply_repair_outcome({"w1": RepairAction.START}, RepairOutcome({"w1": "no room"}), settings)
    assert supervisor._records_by_node["w1"].next_repair_time > time.monotonic()


def test_a_watch_that_fails_in_an_unforeseen_way_stands_in_the_journal_once(running: Running) -> None:
    Watcher.says["w1"] = {"contact_error": "its watch failed: KeyError: 'x'", "watch_error": "KeyError: 'x'"}
    wait_for(lambda: running.states()["w1"], "lost")
    reported = [(event["part"], event["error"]) for event in running.events("supervisor error")]
    assert reported == [("the watch of w1", "KeyError: 'x'")]


def test_a_watcher_that_died_is_begun_anew(running: Running) -> None:
    (dead,) = watchers_of("w1")
    dead.stop()  # its thread ends, and nobody told the supervisor to let it go
    wait_for(lambda: [one.is_alive() for one in watchers_of("w1")], [False, True])
    assert [event["reason"] for event in running.events("watched anew")] == ["its watch had ended"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "again"),
    [
        (("workers_ssh_hosts: w1:22", "workers_ssh_hosts: w1:2222"), {"w1"}),
        (("heartbeat_interval: 0.2", "heartbeat_interval: 0.3"), {"head", "w1", "w2"}),
        (("head: {host: head}", "head: {host: head}\nworker: {temp_dir: /tmp/other}"), {"w1", "w2"}),
        (("head: {host: head}", "head: {host: head}\nremote: {python_path: /opt/python}"), {"w1", "w2"}),
    ],
)
def test_a_node_that_is_configured_otherwise_is_watched_anew(
    running: Running, change: tuple[str, str], again: set[str]
) -> None:
    running.path.write_text(CONFIG.replace(*change))
    wait_for(lambda: {event["node"] for event in running.events("watched anew")}, again)
    for name in again:
        wait_for(lambda: [one.ended.is_set() for one in watchers_of(name)], [True, False])  # noqa: B023 - waited for
        old, new = watchers_of(name)
        wait_for(new.is_alive)
        # What the old one still hears is about another place, and moves nobody to a repair there.
        old.signal({"heartbeat": {**RUNS, "running": []}})
    wait_for(running.states, {"head": "running", "w1": "running", "w2": "running"})
    assert running.events("decided") == []


@pytest.mark.slow
def test_a_configuration_that_is_saved_by_an_editor_is_not_gone(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    away = running.path.with_name("config.yaml~")
    with monkeypatch.context() as patched:
        patched.setattr(
            supervisor_module, "MISSING_CONFIG_GRACE_SECONDS", 60.0
        )  # this machine may stall while it is away
        for _ in range(3):
            running.path.rename(away)
            back = time.monotonic() + 0.3
            wait_for(lambda: time.monotonic() > back)  # noqa: B023 - some of the supervisor's turns
            running.path.write_text(CONFIG)
            wait_for(lambda: running.supervisor._missing_config_deadline, None)
    assert running.thread.is_alive()
    assert running.events("supervisor stopped") == []
    running.path.unlink()
    running.thread.join(10)
    (stopped,) = running.events("supervisor stopped")
    assert stopped["reason"] == "the configuration has been gone for 3 s"


def test_a_configuration_that_cannot_be_looked_at_is_not_gone(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As on a network disk that is away for a while; here it is a link to itself."""
    monkeypatch.setattr(supervisor_module, "MISSING_CONFIG_GRACE_SECONDS", 0.3)
    link = running.path.with_name("link")
    link.symlink_to(running.path.name)
    link.replace(running.path)
    later = time.monotonic() + 1.0
    wait_for(lambda: time.monotonic() > later)
    assert running.thread.is_alive()


def test_a_watch_survives_an_unforeseen_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sage_cluster.supervision.watcher.RECONNECT_DELAY_SECONDS", 0.01)
    errors = [ValueError("no JSON"), NodeError("away"), KeyError("x")]

    class Nodes:
        def open_watch_stream(self, node: RayNode) -> None:
            raise errors.pop() if errors else NodeError("away again")

        def disconnect(self, node: RayNode) -> None:
            pass

    reported: list[str] = []
    node: Any = type("Node", (), {"name": "w1"})
    nodes: Any = Nodes()
    watcher = NodeWatcher(node, nodes, 1.0, lambda signal: reported.append(str(signal.get("contact_error"))))
    watcher.start()
    wait_for(lambda: "away again" in reported)
    watcher.stop()
    wait_for(watcher.is_alive, False)
    assert reported[:3] == ["its watch failed: KeyError: 'x'", "away", "its watch failed: ValueError: no JSON"]


def test_a_watch_that_runs_needs_no_thread_of_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sage_cluster.supervision.watcher.RECONNECT_DELAY_SECONDS", 0.01)
    listeners: list[Callable[[], float]] = []
    sent: list[str] = []
    events: list[Any] = []

    class Stream:
        def __init__(self) -> None:
            self.news: list[Any] = [{"heartbeat": RUNS}]

        def messages(self) -> Iterator[Any]:
            while self.news:
                if isinstance(one := self.news.pop(), Exception):
                    raise one
                yield one

        def send(self, lines: str) -> None:
            sent.append(lines)

        def add_listener(self, listener: Callable[[], float]) -> threading.Thread:
            listeners.append(listener)
            return threading.Thread()

        def close(self) -> None:
            pass

    streams = [Stream(), Stream()]
    nodes: Any = SimpleNamespace(open_watch_stream=lambda _: streams[len(listeners)], disconnect=lambda _: None)
    node: Any = SimpleNamespace(name="w1")
    watcher = NodeWatcher(node, nodes, 1.0, events.append)
    watcher.start()
    wait_for(lambda: len(listeners), 1)
    assert events == [{"sshd_refuses": False}, {"heartbeat": RUNS}]
    wait_for(lambda: "watch-w1" in [thread.name for thread in threading.enumerate()], False)
    watcher.queue_request("respawn dashboard")
    assert 0 < listeners[0]() <= 2
    assert sent == ["ping\n", "respawn dashboard\n"]
    streams[0].news = [NodeError("it broke")]
    listeners[0]()
    wait_for(lambda: len(listeners), 2)
    assert {"contact_error": "it broke"} in events


@pytest.mark.parametrize(("lifetime", "delay"), [(60.0, 0.0), (0.25, 0.75)])
def test_a_broken_watch_resumes_at_once_unless_it_has_just_begun(monkeypatch, lifetime, delay):
    clock = SimpleNamespace(now=100.0)
    timers, listeners, failures = [], [], []

    def make_timer(seconds, function):
        timers.append((seconds, function))
        return SimpleNamespace(start=lambda: None)

    def fail_if_broken(*_):
        if failures:
            raise failures[0]
        return []

    monkeypatch.setattr("sage_cluster.supervision.watcher.time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr("sage_cluster.supervision.watcher.threading.Timer", make_timer)
    stream = SimpleNamespace(messages=fail_if_broken, send=len, add_listener=listeners.append, close=lambda: None)
    nodes = SimpleNamespace(open_watch_stream=lambda _: fail_if_broken() or stream, disconnect=lambda _: None)
    NodeWatcher(SimpleNamespace(name="w1"), nodes, 1.0, len).start()
    timers[0][1]()
    clock.now += lifetime
    failures.append(NodeError("it broke"))
    listeners[0]()
    timers[1][1]()  # the node is still away
    assert [seconds for seconds, _ in timers] == [0, delay, 1]


def test_who_is_stopped_before_a_watch_begins_begins_none() -> None:
    node: Any = SimpleNamespace(name="w1")
    watched: list[RayNode] = []
    nodes: Any = SimpleNamespace(open_watch_stream=watched.append, disconnect=lambda _: None)
    watcher = NodeWatcher(node, nodes, 1.0, lambda _: None)
    watcher.stop()
    watcher.start()  # as it does some time after a failure
    wait_for(watcher.is_alive, False)
    assert watched == []


def test_a_watch_that_is_about_to_begin_is_taken_care_of(monkeypatch: pytest.MonkeyPatch) -> None:
    answers: list[bool] = []
    release = threading.Event()

    class SlowToStart(threading.Timer):
        def start(self) -> None:
            asking = threading.Thread(target=lambda: answers.append(watcher.is_alive()))
            asking.start()
            asking.join(0.1)
            super().start()

    monkeypatch.setattr("sage_cluster.supervision.watcher.threading.Timer", SlowToStart)
    node: Any = SimpleNamespace(name="w1")
    nodes: Any = SimpleNamespace(open_watch_stream=lambda _: release.wait(10), disconnect=lambda _: None)
    watcher = NodeWatcher(node, nodes, 1.0, lambda _: None)
    watcher.start()
    wait_for(lambda: answers, [True])
    watcher.stop()
    release.set()


@pytest.mark.parametrize(("port", "dropped"), [(22, 0), (2222, 1)])
def test_a_successor_keeps_the_connection_to_the_same_place(port: int, dropped: int) -> None:
    forgotten: list[RayNode] = []
    began, release = threading.Event(), threading.Event()

    class Nodes:
        def open_watch_stream(self, node: RayNode) -> None:
            began.set()
            release.wait(10)
            raise NodeError("ended")

        def disconnect(self, node: RayNode) -> None:
            forgotten.append(node)

    def node_at(port: int) -> RayNode:
        spec: Any = {}
        return RayNode("w1", "worker", Target("w1", port), spec)

    nodes: Any = Nodes()
    watcher = NodeWatcher(node_at(22), nodes, 1.0, lambda *_: None)
    watcher.start()
    assert began.wait(5)
    watcher.stop(node_at(port))
    release.set()
    wait_for(watcher.is_alive, False)
    assert len(forgotten) == dropped


def test_a_repaired_node_does_not_wait_for_the_next_assessment_of_all_nodes(running, monkeypatch):
    def repair(*_):
        Watcher.says.clear()
        return RepairOutcome({"w1": "started"})

    monkeypatch.setattr(Repairer, "repair", repair)
    wait_for(running.supervisor._components.may_repair)
    monkeypatch.setattr(supervisor_module, "ASSESSMENT_IDLE_TO_CPU_RATIO", 1e12)
    monkeypatch.setattr(supervisor_module, "MAX_ASSESSMENT_IDLE_SECONDS", 3600)
    wait_for(lambda: running.supervisor._next_full_assessment.remaining_seconds() > 600)
    Watcher.says["w1"] = {"ended": "raylet"}
    wait_for(lambda: (running.views["w1"]["tried"], running.states()["w1"]), (["start: started"], "running"))


def test_judging_that_took_long_delays_the_next_by_a_second_at_most(
    running: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(time, "thread_time", time.monotonic)
    monkeypatch.setattr(supervisor_module, "ASSESSMENT_IDLE_TO_CPU_RATIO", 1e9)
    wait_for(
        lambda: running.supervisor._next_full_assessment.remaining_seconds() > supervisor_module.CYCLE_INTERVAL_SECONDS
    )
    Watcher.says["w1"] = {"contact_error": "away"}
    wait_for(lambda: running.states()["w1"], "lost")


@pytest.mark.slow
def test_a_pause_of_its_own_loses_no_node(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    """As after a SIGSTOP, with connections that have to be made anew: nobody says anything for a moment."""
    Watcher.says.update({name: {"sshd_refuses": False} for name in ("head", "w1", "w2")})
    clock = time.clock_gettime
    monkeypatch.setattr(supervisor_module.time, "clock_gettime", lambda which: clock(which) + 30)
    # A heartbeat that was still on its way ends its node's grace, so only the second pause is judged.
    wait_for(lambda: any(event["seconds"] >= 30 for event in running.events("paused")))
    monkeypatch.setattr(supervisor_module.time, "clock_gettime", lambda which: clock(which) + 90)
    silent_until = time.monotonic() + 2.0
    wait_for(lambda: time.monotonic() > silent_until)  # more than `silent_after`
    # On a busy machine it has pauses of its own besides, and they are treated alike.
    assert 60 in [round(event["seconds"]) for event in running.events("paused")]
    assert [event["state"] for event in running.events("observed")] == ["running"] * 3
    wait_for(lambda: set(running.states().values()), {"lost"}, 15)  # a node that stays silent is noticed all the same


def test_a_pause_that_takes_long_to_write_down_is_one(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    """On a slow disk it would be followed by another, and so on, and no node would be judged."""
    supervisor, clock, written = running.supervisor, [1000.0], list[str]()

    def record(event: str, **_: object) -> None:
        written.append(event)
        clock[0] += 5

    running.supervisor.stop()
    running.thread.join(10)
    monkeypatch.setattr(supervisor_module.time, "clock_gettime", lambda _: clock[0])
    monkeypatch.setattr(supervisor._journal, "record", record)
    supervisor._last_awake_time = clock[0] - 60
    for _ in range(3):
        supervisor._detect_suspension()
    assert written == ["paused"]


@pytest.mark.slow
def test_a_pause_while_it_hears_loses_no_node_either(running: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is most of the time in there, and judges right after it."""
    signals, paused = running.supervisor._event_queue, threading.Event()
    update = signals.wait_and_apply_events

    def stopped(records: Any, seconds: float) -> set[str]:
        if not paused.is_set():
            paused.set()
            threading.Event().wait(2.0)  # as long as it was stopped: more than `silent_after`
            return set()
        return update(records, seconds)

    monkeypatch.setattr(signals, "wait_and_apply_events", stopped)
    wait_for(lambda: len(running.events("paused")), 1)
    again = time.monotonic() + 0.5
    wait_for(lambda: time.monotonic() > again)  # some turns more
    assert [event["state"] for event in running.events("observed")] == ["running"] * 3


def test_it_is_ended_though_it_was_stopped_and_says_why(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: 127.0.0.1, ssh_port: 1}\n")
    supervision = SupervisorProcess(path)
    supervision.await_running(supervision.begin())
    wait_for(lambda: "supervisor started" in [event["event"] for event in Journal(path).last()])
    os.kill(supervision.pid(), signal.SIGSTOP)
    paused = time.monotonic() + 1.6
    wait_for(lambda: time.monotonic() > paused)
    os.kill(supervision.pid(), signal.SIGCONT)
    wait_for(lambda: "paused" in [event["event"] for event in Journal(path).last()])
    assert supervision.end()
    assert Journal(path).last(1)[0]["reason"] == "it was stopped"


@pytest.mark.parametrize(("size", "seconds"), [(3, 5), (100, 5), (1000, 50)])
def test_sshd_is_checked_less_often_in_a_large_cluster(monkeypatch, size, seconds):
    now, listeners, checks = [0], [], []
    monkeypatch.setattr("sage_cluster.supervision.watcher.time", SimpleNamespace(monotonic=lambda: now[0]))
    stream = SimpleNamespace(messages=list, send=len, add_listener=listeners.append)
    nodes = SimpleNamespace(
        open_watch_stream=lambda _: stream, sshd_refuses_connections=lambda *_: checks.append(now[0])
    )
    NodeWatcher(SimpleNamespace(name="w1"), nodes, 1.0, len, size).start()
    wait_for(lambda: len(listeners), 1)
    while len(checks) < 2:
        now[0] += 1
        listeners[0]()
    assert checks == [seconds, 2 * seconds]


def test_workers_that_restart_with_their_head_have_no_incident(running, monkeypatch):
    release, ended = threading.Event(), {"heartbeat": {**RUNS, "running": []}}
    monkeypatch.setattr(
        Repairer, "repair", lambda *_: release.wait(30) and RepairOutcome(dict.fromkeys(running.views, "ok"))
    )
    Watcher.says = {"head": ended}
    wait_for(lambda: running.states()["head"], "recovering")
    Watcher.says = {"head": ended, "w1": ended, "w2": {"contact_error": "no route"}}
    wait_for(running.states, {"head": "recovering", "w1": "recovering", "w2": "lost"})
    Watcher.says = {}
    release.set()
    wait_for(lambda: set(running.states().values()), {"running"})
    assert set(find_last_incidents(Journal(running.path).last(1000))) == {"head", "w2"}


def test_pid_reports_that_no_supervisor_is_running(tmp_path):
    with pytest.raises(SageError, match="no supervisor is running"):
        SupervisorProcess(tmp_path / "config.yaml").pid()


def test_nothing_is_repaired_or_published_while_the_configuration_is_missing(running, monkeypatch):
    """A repair would recreate the configuration's directory, for example after `sage-lab down`."""
    monkeypatch.setattr(supervisor_module, "MISSING_CONFIG_GRACE_SECONDS", 1.5)
    running.path.unlink()
    wait_for(lambda: running.supervisor._missing_config_deadline is not None)
    Watcher.says["w2"] = {"contact_error": "it is away"}
    running.thread.join(10)
    assert running.states()["w2"] == "running"
    assert len(running.events("supervisor stopped")) == 1


def test_a_state_file_does_not_recreate_a_removed_directory(tmp_path):
    with pytest.raises(ConfigError, match="No such file or directory"):
        Membership(tmp_path / "removed" / "config.yaml").mark_wanted(["head"])
    assert list(tmp_path.iterdir()) == []
