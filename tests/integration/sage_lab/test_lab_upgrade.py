"""A lab that a release has built, with a fault in it, is used and removed by today's code."""

from __future__ import annotations

import os
import sys

import pytest

from sage_lab import Lab, names, sweep
from sage_lab.faults import heal_all
from tests.releases import RELEASES
from tests.releases.checkout import Checkout, is_in_history

pytestmark = pytest.mark.lab
INJECT = """
import os
from sage_lab import Lab
from sage_lab.faults import inject
inject(Lab.attach(), "sshd down", "worker-1")
os._exit(0)  # as a run that is killed
"""


@pytest.mark.parametrize("commit", RELEASES)
def test_it_is_healed_and_taken_down(commit, tmp_path):
    if not is_in_history(commit):
        pytest.skip(f"the commit {commit} is not in this clone: git fetch --unshallow")
    release, name = Checkout(commit, tmp_path / "release"), f"t-upgrade-{os.getpid()}"
    try:
        release.run(*release.command("sage-lab"), "up", "--workers", "1", SAGE_LAB=name)
        release.run(sys.executable, "-c", INJECT, SAGE_LAB=name)
        lab = Lab.attach(name)
        assert [node.ssh for node in lab.status()] == [True, False]
        assert [fault.kind for fault in heal_all(lab)] == ["sshd down"]
        lab.check_ready()
    finally:
        sweep(name)
    assert name not in names()
