"""A controller is killed at every request of every operation. Repeating the command must complete the operation."""

import pytest

from tests.support.interruptions import COMMANDS, check_every_interruption


@pytest.mark.no_cover
@pytest.mark.parametrize("repeater", ["alice", "bob"])
@pytest.mark.parametrize("command", COMMANDS)
def test_repeating_a_killed_operation_completes_it(tmp_path, monkeypatch, command, repeater):
    check_every_interruption(tmp_path, monkeypatch, command, repeater)
