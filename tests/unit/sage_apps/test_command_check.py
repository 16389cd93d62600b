"""A user's command as a check."""

from __future__ import annotations

import pytest

from sage_apps import command_check
from sage_apps.command_check import AFTER_RECOVERY_LABEL, run_check_command
from sage_results.recording.verdict import InconclusiveError


def test_the_exit_status_decides():
    assert not run_check_command('test "$A" = "a; b"', {"A": "a; b"}, AFTER_RECOVERY_LABEL)
    assert run_check_command("echo sold out >&2; exit 3", {}, AFTER_RECOVERY_LABEL).endswith("status 3: sold out")


def test_a_check_that_hangs_is_ended(monkeypatch):
    monkeypatch.setattr(command_check, "CHECK_TIMEOUT_SECONDS", 0.1)
    assert "did not end" in run_check_command("sleep 600 | cat", {}, AFTER_RECOVERY_LABEL)


def test_a_missing_program_is_not_the_applications_failure():
    with pytest.raises(InconclusiveError, match="cannot run"):
        run_check_command("./no-such-check", {}, AFTER_RECOVERY_LABEL)
