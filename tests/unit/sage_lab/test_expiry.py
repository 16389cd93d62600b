"""A lab that expires is removed when unused, and never while it is claimed."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from sage_cli.waiting import Deadline, poll
from sage_lab import expiry
from sage_lab.errors import LabBusyError


@pytest.fixture
def directory(tmp_path, monkeypatch):
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path / "labs"))
    monkeypatch.setattr(expiry, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(expiry, "CLAIM_TIMEOUT_SECONDS", 0.01)
    (tmp_path / "labs/one").mkdir(parents=True)
    return tmp_path / "labs/one"


def test_the_lab_is_removed_only_after_its_claim_has_ended(directory):
    claim, path = expiry.LabClaim(directory), directory / expiry.LAST_USE_FILE_NAME
    claimed_at = path.stat().st_mtime
    with ThreadPoolExecutor() as pool:
        timer = pool.submit(expiry.remove_when_unused, "one", 0.02)
        try:
            assert poll(lambda: path.stat().st_mtime > claimed_at + 0.1, Deadline(10), interval_seconds=0.01)
        finally:
            claim.release()
        timer.result(10)
    assert not directory.exists()


def test_a_claimed_lab_admits_no_second_run_and_keeps_its_expiry(directory):
    claim = expiry.LabClaim(directory)
    with pytest.raises(LabBusyError, match="SAGE_LAB"):
        expiry.LabClaim(directory)
    expiry.cancel_expiry(directory)
    assert claim.is_valid
    claim.release()
    expiry.cancel_expiry(directory)
    assert not expiry.is_expiring(directory)


def test_the_timer_spares_a_new_lab_of_the_same_name(directory, monkeypatch):
    path = directory / expiry.LAST_USE_FILE_NAME
    path.touch()
    monkeypatch.setattr(expiry, "try_lock", lambda _: path.unlink() or path.touch() or True)
    expiry.remove_when_unused("one", 0)
    assert path.exists()
