"""The time that programs lose inside virtual machines."""

import subprocess
import time

import pytest

from sage_lab.errors import NodeStateError
from sage_lab.providers.guest_load import SAMPLE_SCRIPT, GuestLoad, compute_waiting_share
from tests.support.waiting import wait_for


@pytest.mark.parametrize(("tasks", "cpus", "share"), [(0, 1, 0), (2, 1, 0), (4, 1, 0.5), (4, 2, 0), (20, 2, 0.8)])
def test_one_competitor_is_no_starvation_and_many_are(tasks, cpus, share):
    assert compute_waiting_share(tasks, cpus) == pytest.approx(share)


def test_the_script_samples_until_its_input_ends():
    with subprocess.Popen(["bash", "-c", SAMPLE_SCRIPT, "0.01"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as bash:
        for _ in range(3):
            assert min(map(int, bash.stdout.readline().split())) >= 1
        bash.stdin.close()
        assert bash.wait(30) == 0


def repeat(share):
    def probe(interval):
        while True:
            yield share
            time.sleep(interval)

    return probe


def test_the_worst_machine_counts_and_not_the_sum():
    began = time.monotonic()
    load = GuestLoad([repeat(0.5), repeat(0.5), repeat(0.5), repeat(0.0)], 0.01)
    wait_for(lambda: load.count_seconds() > 0.1)
    assert load.count_seconds() <= 0.5 * (time.monotonic() - began)
    load.close()


def test_a_machine_that_is_off_is_not_starved_and_is_measured_again_when_it_is_back():
    attempts = []

    def probe(interval):
        attempts.append(load.count_seconds() if attempts else 0)
        if len(attempts) == 1:
            yield 1.0
        if len(attempts) < 5:
            raise NodeStateError("the node is stopped", where="head", fix="power it on")
        yield from repeat(1.0)(interval)

    load = GuestLoad([probe], 0.01)
    wait_for(lambda: len(attempts), 5)
    assert attempts[4] == attempts[2]
    wait_for(lambda: load.count_seconds() > attempts[4])
    load.close()
