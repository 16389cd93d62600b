"""The clock of a virtual machine stands still while the machine is paused."""

import time
from functools import partial
from types import SimpleNamespace

import pytest

from sage_lab.providers.vagrant.provider import VagrantProvider, VirtualMachine


@pytest.mark.parametrize(("state", "steps"), [("paused", ["--set=+12.500 seconds"]), ("running", [])])
def test_thawing_makes_up_for_the_lost_time(monkeypatch, state, steps):
    monkeypatch.setattr(time, "time", lambda: 1012.5)
    ran = []

    def run(argv, **_):
        ran.append(argv[1])
        return SimpleNamespace(stdout="1000.0\n")

    provider = SimpleNamespace(connection_pool=SimpleNamespace(get_connection=lambda *_: SimpleNamespace(run=run)))
    provider.sync_clock_with_host = partial(VagrantProvider.sync_clock_with_host, provider)
    domain = SimpleNamespace(read_state=lambda: state, thaw=lambda: None)
    VirtualMachine.thaw(SimpleNamespace(provider=provider, domain=domain))
    assert [argument for argument in ran if argument.startswith("--set")] == steps
