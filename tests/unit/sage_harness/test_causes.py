"""A row fails if the supervisor names a cause that its fault cannot have."""

import pytest

from sage_harness.steps.causes import CAUSES_BY_FAULT, assert_causes_fit_faults
from sage_lab.faults import FaultKind


def check(fault, node, *causes):
    assert_causes_fit_faults(
        [(FaultKind(each), ["a"]) for each in fault.split(" + ")], [{"node": node, "cause": cause} for cause in causes]
    )


@pytest.mark.parametrize(
    ("fault", "node", "cause"),
    [("raylet killed", "a", "ray error"), ("isolated", "a", "reboot"), ("power cut", "b", "reboot")],
)
def test_only_a_wrong_last_cause_fails(fault, node, cause):
    check(fault, node, cause, "unknown")
    with pytest.raises(AssertionError, match=f"was '{cause}'"):
        check(fault, node, "unknown", cause)


def test_the_table_names_real_faults():
    assert set(CAUSES_BY_FAULT) <= {kind.value for kind in FaultKind}


def test_a_cause_may_be_that_of_any_fault_on_the_node():
    check("disk full + raylet killed", "a", "disk full")
    with pytest.raises(AssertionError, match=r"after 'disk full \+ raylet killed' was 'reboot'"):
        check("disk full + raylet killed", "a", "reboot")


def test_an_agent_may_end_first_only_in_a_reboot_that_signals_every_process():
    check("orderly reboot", "a", "agent died")
    for fault, cause in (("reboot", "agent died"), ("orderly reboot", "ray error")):
        with pytest.raises(AssertionError, match=f"was '{cause}'"):
            check(fault, "a", cause)
