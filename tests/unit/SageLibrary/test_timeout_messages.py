"""Only a timeout can be blamed on a starved lab."""

import pytest

from sage_cluster import OperationResult
from SageLibrary.blame import is_timeout_error, make_operation_error


@pytest.mark.parametrize(
    ("message", "is_timeout"),
    [
        ("w1: no answer from the SSH server", True),
        ("head: ray start did not end within 120 s", True),
        ("w1: 'start' ended with status 1 and no answer: Traceback", False),
        ("ssh.connect_timeout must be a number", False),
    ],
)
def test_a_failed_operation_is_a_timeout_if_the_managers_say_so(message, is_timeout):
    error = make_operation_error("it did not work within 5 s", OperationResult("start", error=message))
    assert is_timeout_error(error) == is_timeout
