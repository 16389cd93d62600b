"""A run uses a lab that somebody else brought up as it is, and replaces only what an earlier run has left."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from types import SimpleNamespace

import pytest
from robot.api import SkipExecution
from robot.errors import ExecutionFailed

from sage_harness.blame import reclassify_if_lab_failed
from sage_harness.labs import lab_choice
from sage_harness.observers.host_stall import StallMonitor
from sage_lab import Lab, LabError, Topology
from sage_lab.providers.registry import Choice
from sage_results.recording.verdict import InfraError
from SageLibrary import SageLibrary

WANTED = Topology.of(2, ["new-worker"])


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """A lab without a spare that is up; building another one returns the same, and is recorded in ``built``."""
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path))
    monkeypatch.setenv("SAGE_LAB", "theirs")
    for name in ("SAGE_LAB_PROVIDER", "SAGE_LAB_RAY", "SAGE_ACCELERATION"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)
    choice = Choice(Topology.of(2), "container")
    there = Lab("theirs", tmp_path / "theirs", choice)
    there.directory.mkdir()
    (there.directory / "lab.json").write_text(json.dumps({**choice.as_dict(), "lifetime": "lab"}))
    there.built = []
    monkeypatch.setattr(Lab, "attach", lambda _: there)
    monkeypatch.setattr(Lab, "check_ready", lambda _: None)
    monkeypatch.setattr(Lab, "up", lambda nodes, **_: there.built.append(nodes) or there)
    return there


def test_a_lab_without_the_spare_is_used_as_it_is(lab):
    assert lab_choice.attach_or_build_lab(WANTED) == (lab, False)
    assert lab.built == []


def test_the_lab_of_another_run_is_refused_before_its_cluster_is_stopped(lab, monkeypatch):
    monkeypatch.setattr(lab_choice, "recover_lab", lab.built.append)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        (lab.directory / "built-by-suite").write_text(str(other.pid))
        with pytest.raises(LabError, match="belongs to another test run"):
            lab_choice.attach_or_build_lab(WANTED)
    assert lab.built == []


def test_the_lab_of_the_run_that_started_this_one_is_used(lab):
    (lab.directory / "built-by-suite").write_text(str(os.getppid()))
    assert lab_choice.attach_or_build_lab(WANTED) == (lab, False)


def test_the_lab_that_an_earlier_run_has_left_is_this_runs(lab):
    with subprocess.Popen(["true"]) as earlier:
        (lab.directory / "built-by-suite").write_text(str(earlier.pid))
    assert lab_choice.attach_or_build_lab(WANTED) == (lab, True)
    assert lab.built == [WANTED]


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [("SAGE_LAB_PROVIDER", "uml", "its provider is container, not uml"), ("SAGE_LAB_RAY", "2.49.2", "Ray 2.49.2")],
)
def test_a_lab_of_another_kind_is_neither_used_nor_replaced(lab, monkeypatch, name, value, message):
    monkeypatch.setenv(name, value)
    with pytest.raises(LabError, match=message):
        lab_choice.attach_or_build_lab(WANTED)
    assert lab.built == []


def test_a_failure_is_infra_once_the_lab_has_been_removed(lab, monkeypatch):
    library = SageLibrary()
    monkeypatch.setattr(library.context, "_lab", lab)
    monkeypatch.setattr(library.context, "_stall_monitor", StallMonitor(lambda: 0.0))
    with pytest.raises(AssertionError) as raised:
        library.run_keyword("the_operation_should_succeed", [])
    assert raised.type is AssertionError
    shutil.rmtree(lab.directory)
    with pytest.raises(InfraError, match="the lab theirs was removed during the run"):
        library.run_keyword("the_operation_should_succeed", [])


@pytest.mark.parametrize("error", [SkipExecution("no spare"), ExecutionFailed("terminated by signal", exit=True)])
def test_skips_and_interrupts_keep_their_meaning_after_the_lab_has_been_removed(lab, error):
    shutil.rmtree(lab.directory)
    assert (
        reclassify_if_lab_failed(error, SimpleNamespace(lab=lab, stall_monitor=StallMonitor(lambda: 0.0)), 0.0) is error
    )


@pytest.mark.parametrize(
    ("name", "provider", "message"),
    [("new", "", "no machines"), ("new", "container", "PROVIDER is container"), ("theirs", "", "not vagrant")],
)
def test_a_run_that_demands_kvm_gets_no_containers(lab, monkeypatch, name, provider, message):
    monkeypatch.setenv("SAGE_ACCELERATION", "kvm")
    monkeypatch.setenv("SAGE_LAB_PROVIDER", provider)
    with pytest.raises(LabError, match=message):
        lab_choice.attach_or_build_lab(WANTED, name)
    assert lab.built == []


def test_the_fastest_machines_are_vagrants_if_kvm_is_demanded(monkeypatch):
    monkeypatch.setenv("SAGE_ACCELERATION", "kvm")
    monkeypatch.setenv("SAGE_LAB_PROVIDER", "vm")
    monkeypatch.setattr(Lab, "up", lambda *_, provider, **__: provider)
    assert lab_choice.build_lab(WANTED) == "vagrant"


@pytest.fixture
def emulated_lab(lab):
    lab.provider, lab._provider.acceleration = "vagrant", "software emulation"
    lab._kernel_and_ray_versions = ("6.1", "2.61.0")
    return lab


def test_machines_must_have_the_demanded_acceleration(emulated_lab, monkeypatch):
    monkeypatch.setenv("SAGE_ACCELERATION", "qemu")
    assert lab_choice.attach_or_build_lab(WANTED) == (emulated_lab, False)
    monkeypatch.setenv("SAGE_ACCELERATION", "kvm")
    with pytest.raises(LabError, match="uses qemu"):
        lab_choice.attach_or_build_lab(WANTED)


def test_vagrant_machines_are_not_bypassed_silently(lab, monkeypatch, caplog):
    monkeypatch.setattr(lab_choice.VagrantProject, "find", lambda: SimpleNamespace(lab_name="machines"))
    lab_choice.attach_or_build_lab(WANTED, "machines")
    assert not caplog.text
    lab_choice.attach_or_build_lab(WANTED, "theirs")
    assert "the lab machines" in caplog.text
    with pytest.raises(LabError, match="the lab machines"):
        lab_choice.attach_or_build_lab(WANTED, "new")
    monkeypatch.setenv("SAGE_LAB_PROVIDER", "container")
    assert lab_choice.attach_or_build_lab(WANTED, "new") == (lab, True)


def test_a_rerun_selects_the_provider_and_acceleration_that_were_detected(emulated_lab):
    environment = lab_choice.make_lab_environment(emulated_lab)
    assert environment == {"SAGE_LAB_PROVIDER": "vagrant", "SAGE_ACCELERATION": "qemu"}
