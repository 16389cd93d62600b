"""Waiting for the SSH servers of a lab's nodes."""

import threading
from types import SimpleNamespace

import pytest

from sage_lab.providers import sshd


def test_probing_stops_when_the_wait_is_interrupted(monkeypatch):
    probed, threads = threading.Event(), []

    def refuse(*_):
        probed.set()
        raise ConnectionRefusedError

    def interrupt_while_waiting(work):
        threads.append(threading.Thread(target=work))
        threads[0].start()
        assert probed.wait(10)
        raise KeyboardInterrupt

    monkeypatch.setattr(sshd, "read_banner", refuse)
    node = SimpleNamespace(name="head", control_address="127.0.0.1", port=22)
    with pytest.raises(KeyboardInterrupt):
        sshd.wait_until_reachable(interrupt_while_waiting, [node], timeout=20)
    threads[0].join(10)
    assert not threads[0].is_alive()
