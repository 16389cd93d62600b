"""Only a timeout can be blamed on a starved lab."""

from SageLibrary.blame import is_timeout_error


def test_a_program_that_crashed_without_an_answer_did_not_time_out():
    assert not is_timeout_error(AssertionError("w1: 'start' ended with status 1 and no answer: Traceback"))
    assert is_timeout_error(AssertionError("w1: no answer from the SSH server"))
