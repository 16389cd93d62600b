"""Calls of the first release do what they did, and warn at the caller's line with the replacement."""

from __future__ import annotations

import importlib
import sys
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

import sage_lab
from sage_cluster import ClusterManager, ClusterStatus, ConfigManager, HeadManager, NodeState, NodeStatus, WorkerManager
from sage_cluster.cli import main as sage_cluster
from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.errors import NodeError
from sage_cluster.operations.operations import OperationRunner
from sage_lab import Capability, Lab, LabError, Topology
from sage_lab.faults import Family, FaultKind, Kind, Residue, kind_of
from sage_lab.faults.residue import NodeSnapshot
from SageLibrary import report
from SageLibrary.chinese import Chinese
from SageLibrary.library import SageLibrary
from SageLibrary.managers.choice import read_last_events

HEAD = ("head", "head", 22, "head", NodeState.RUNNING)


@contextmanager
def warns(replacement):
    with pytest.warns(DeprecationWarning, match=replacement) as caught:
        yield
    assert {warning.filename for warning in caught} == {__file__}


@pytest.fixture
def config(tmp_path):
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head}\n")
    return ConfigManager(path)


def test_positional_arguments_reach_the_method(config):
    with warns("keyword arguments"), pytest.raises(NodeError, match="no worker a in the configuration"):
        WorkerManager(config).start_workers(["a"])
    with warns("force, wait"), pytest.raises(ValueError, match="wait was -1"):
        ClusterManager(config).stop_cluster(True, -1)


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize(
    "call",
    [
        lambda cluster: cluster.workers.stop_workers(["worker-1"]),
        lambda cluster: cluster.head.stop(60),
        lambda cluster: cluster.start_cluster(1, True),
        lambda cluster: cluster.start_cluster(1, wait=2),
        lambda cluster: HeadManager(cluster.config, pol=None),
    ],
)
def test_a_wrong_call_stays_an_error(config, call):
    with pytest.raises(TypeError):
        call(ClusterManager(config))


def test_a_manager_uses_the_operations_and_the_report_that_it_is_given(config):
    operations = OperationRunner(config.path)
    with warns("context="):
        cluster = ClusterManager(config, operations=operations, pool=None, report=print)
    assert cluster.operations is operations
    with warns("context="):
        assert WorkerManager(config_manager=config, report=print)._context.report is print


def test_statuses_take_the_arguments_of_both_releases():
    common = (*HEAD, "", "", "", "", "", (), ())
    with warns("keyword arguments"):
        first = NodeStatus(*common, 1.5, 7, "a problem")
    assert first == NodeStatus(*common, {}, 1.5, 7, "a problem")
    with warns("unknown_nodes"):
        assert ClusterStatus(first, (), strangers=("x",)).unknown_nodes == ("x",)


def test_the_journal_can_be_called_and_suites_can_call_such_a_journal(config):
    operations = OperationRunner(config.path)
    operations.journal.record("torn", operation="start cluster")
    with warns(r"journal\.last"):
        assert [event["event"] for event in operations.journal(5)] == ["torn"]
    assert [event["event"] for event in read_last_events(operations, 5)] == ["interrupted"]
    assert read_last_events(SimpleNamespace(journal=lambda count: [count]), 5) == [5]


def test_the_heartbeat_has_its_former_name(config):
    with warns("heartbeat_interval"):
        assert config.load().recovery.beat == 1


@pytest.mark.parametrize(
    ("key", "status"),
    [("my.key", 0), ("team.owner", 0), ("head.head_prot", 1), ("head.nothing", 1), ("head_port", 1)],
)
@pytest.mark.filterwarnings("ignore:.*is not a known key")
def test_a_key_of_ones_own_is_set_and_a_near_miss_is_refused(config, key, status):
    ended = CliRunner().invoke(sage_cluster, ["--config", str(config.path), "config", "set", key, "1"])
    assert (ended.exit_code, config.get(key)) == (status, None if status else 1), ended.output


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        *((name, ()) for name in ("power_off", "power_on", "freeze", "thaw", "plug", "unplug")),
        ("limit_processes", (5,)),
    ],
)
def test_a_lab_passes_on_to_its_node(tmp_path, method, arguments):
    with warns("choice|Lab.up"):
        lab = Lab("one", tmp_path, made_of=Topology.of(1))
    calls = []
    lab.node = lambda name: SimpleNamespace(**{method: lambda *given: calls.append((name, given))})
    with warns(rf"Lab\.node\(name\)\.{method}"):
        getattr(lab, method)("worker-1", *arguments)
    assert calls == [("worker-1", arguments)]


def test_former_names_of_the_lab(tmp_path):
    with warns("Lab.up|Capability|unsupported_reason|slowdown|UnsupportedError|Lab.save"):
        lab = Lab("one", tmp_path, Topology.of(1))
        assert lab.lacks(sage_lab.Ability.CLOCK) == lab.unsupported_reason(Capability.CLOCK) != ""
        assert kind_of("kernel panic").supported(lab) == kind_of("kernel panic").unsupported_reason(lab) != ""
        assert (lab.pace, sage_lab.NotPossibleError) == (1, sage_lab.UnsupportedError)
        with pytest.raises(LabError, match="no hypervisor"):
            lab.hypervisor.reset("head")
    assert callable(importlib.import_module("sage_lab.cli").main)


def test_former_names_of_faults():
    with warns("name|keyword arguments|a dict"):
        kind = Kind(FaultKind.STALE_SESSION, Family.DISK, "", None, (), print)
        assert (kind.kind, kind.besides, kind.needs) == (FaultKind.STALE_SESSION_DIRECTORY, print, None)
        assert Kind(kind=FaultKind.FROZEN, family=Family.NODE, does="", means=None).name == "frozen"
        head = NodeSnapshot("stopped", True)
        assert Residue(head=head).nodes == {"head": {"state": "stopped", "plugged": True}}
        assert Residue(nodes={"head": head}) == {"head": head}


def test_former_values_in_suites():
    assert SageLibrary.ROBOT_LIBRARY_CONVERTERS[FaultKind]("stale session") is FaultKind.STALE_SESSION_DIRECTORY
    assert Chinese.ROBOT_LIBRARY_CONVERTERS[NodeState]("失联") is NodeState.CUT_OFF
    assert Chinese.ROBOT_LIBRARY_CONVERTERS[FaultKind]("网络对半分裂") is FaultKind.HALVES


def test_a_run_is_recorded_by_the_former_classes(tmp_path, monkeypatch):
    monkeypatch.delitem(sys.modules, "SageLibrary.timeline", raising=False)
    with pytest.warns(DeprecationWarning, match="SageLibrary"):
        timeline = importlib.import_module("SageLibrary.timeline").Timeline()
        recorder = report.Recorder(timeline)
        recorder.start_test("A Test", "Suite")
        timeline.record("head", "running")
        recorder.end_test("A Test", "Suite", "PASS", "", None, "a.robot")
        assert "A Test" in recorder.close(tmp_path, tmp_path / "all.jsonl").read_text()
        recording = report.Recording(0, 1, sights=timeline.recording().sights)
        assert "head" in report.draw(recording, ident="x")
    assert '"suite": "Suite"' in (tmp_path / "all.jsonl").read_text()


def test_an_environment_can_be_tried_as_in_release_0_4(tmp_path):
    (path := tmp_path / "config.yaml").write_text("head: {host: head}")
    config, name = SharedConfig(ConfigManager(path)), "python3.12.1-ray2.61.0-abcdef"
    with pytest.warns(DeprecationWarning, match="load_for_environment"), config.use_environment(name):
        assert config.load().environment_name == config.candidate_environment == name
    assert (config.load().environment_name, config.candidate_environment) == ("", None)
