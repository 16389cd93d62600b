"""A termination signal takes effect only after a healing or a removal that has begun."""

import signal
import threading
from types import SimpleNamespace

import pytest

from sage_lab import ledger, sweep
from sage_lab.faults import Family, Fault, Kind, active, fault, heal_all
from sage_lab.machine import commands


@pytest.fixture(params=[signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=lambda number: number.name)
def send_signal(request):
    previous_handler = signal.signal(request.param, signal.default_int_handler)
    yield lambda: signal.pthread_kill(threading.main_thread().ident, request.param)
    signal.signal(request.param, previous_handler)


@pytest.fixture
def lab(tmp_path):
    return SimpleNamespace(directory=tmp_path, name="t-signals", slowdown=1.0)


@pytest.fixture
def prepare(lab, monkeypatch):
    def prepare_fault(heal):
        injector = SimpleNamespace(
            on_node=True, lasts=True, prepare=lambda *_: {}, heal=lambda *_: heal(), recovered=lambda *_: ""
        )
        kind = Kind("isolated", Family.PARTITION, "Nothing is done.", injector)
        monkeypatch.setattr(fault, "kind_of", lambda _: kind)
        return Fault.set_up(lab, kind, ("head",), {}, lease=60.0)

    return prepare_fault


def test_a_signal_waits_for_the_healing(lab, prepare, send_signal):
    one = prepare(send_signal)
    with pytest.raises(KeyboardInterrupt):
        one.heal()
    assert active(lab) == []


def test_a_signal_waits_until_all_faults_are_healed(lab, prepare, send_signal):
    for _ in range(3):
        prepare(send_signal)
    with pytest.raises(KeyboardInterrupt):
        heal_all(lab)
    assert active(lab) == []


def test_a_signal_waits_for_a_sweep(tmp_path, monkeypatch, send_signal):
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path))
    monkeypatch.setitem(ledger.UNDO_HANDLERS, "noisy", ledger.UndoHandler(lambda _: send_signal(), lambda *_: True))
    (directory := tmp_path / "t-signals").mkdir()
    ledger.Ledger(directory).record("noisy", "one")
    with pytest.raises(KeyboardInterrupt):
        sweep(directory.name)
    assert not directory.exists()


def test_a_command_is_run_again_only_if_a_signal_kills_it_during_a_healing(prepare, tmp_path):
    def run_command_that_is_killed_once(marker):
        script = 'test -e "$0" || { touch "$0"; kill -TERM $$; }'
        return commands.run_unchecked(["sh", "-c", script, str(tmp_path / marker)]).returncode

    statuses = []
    prepare(lambda: statuses.append(run_command_that_is_killed_once("healing"))).heal()
    assert statuses == [0]
    assert run_command_that_is_killed_once("other") == -signal.SIGTERM


def test_two_healers_of_one_fault_take_turns(lab, prepare):
    healers, has_second_begun = [], threading.Event()

    def heal():
        healers.append(threading.get_ident())
        if len(healers) == 1:
            second.start()
            has_second_begun.wait(0.2)
        has_second_begun.set()

    one = prepare(heal)
    second = threading.Thread(target=active(lab)[0].heal)
    one.heal()
    second.join()
    assert len(healers) == 1
