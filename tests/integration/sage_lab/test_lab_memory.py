"""The memory limit of a container node. scripts/guest/ runs these tests under cgroup v2 on a host with free swap."""

import pytest

from sage_lab import Lab
from sage_lab.faults import FaultKind, inject
from tests.support.memory import assert_killed_over_its_limit

pytestmark = pytest.mark.lab

NODE = "worker-1"
SYSTEM_MEMORY = "from ray._common.utils import get_system_memory; print(get_system_memory())"
"""The figure from which ``ray start`` derives a node's resource ``memory``."""


@pytest.mark.smoke
def test_a_node_over_its_limit_meets_the_oom_killer_instead_of_swapping(lab: Lab) -> None:
    assert_killed_over_its_limit(lab, NODE)


def test_the_swap_limit_is_set_again_at_power_on(lab: Lab) -> None:
    lab.node(NODE).power_off()
    lab.node(NODE).power_on()
    assert_killed_over_its_limit(lab, NODE)


def test_a_memory_hog_above_the_limit_is_killed(lab: Lab) -> None:
    """The injection raises FaultNotEffectiveError unless the node's count of OOM kills rises."""
    with inject(lab, FaultKind.MEMORY_HOG, NODE, percent=110) as fault:
        assert set(fault.injected_at) == {NODE}
    assert lab.node(NODE).health().ssh


def test_ray_sees_the_memory_of_its_node_and_not_of_the_host(lab: Lab) -> None:
    ended = lab.run(NODE, [lab.node(NODE).python, "-c", SYSTEM_MEMORY], user="sage")
    assert ended.returncode == 0, ended.stderr
    assert int(ended.stdout) == lab.topology.memory + lab.topology.disk
