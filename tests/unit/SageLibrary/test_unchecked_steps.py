"""A step that cannot check another manager says so."""

from unittest.mock import MagicMock

import pytest

from SageLibrary.keywords.expectations import ExpectationKeywords
from SageLibrary.keywords.nodes import NodeKeywords
from SageLibrary.keywords.scaling import ScalingKeywords


@pytest.mark.parametrize(
    ("group", "step", "arguments", "subject"),
    [
        (ExpectationKeywords, "workers_should_have_started_in_parallel", [], "parallel starts"),
        (ExpectationKeywords, "number_of_parallel_starts_should_be", [2], "parallel starts"),
        (ExpectationKeywords, "no_process_should_have_been_killed", [], "killed processes"),
        (ScalingKeywords, "worker_should_have_been_drained", ["worker-1"], "drain"),
        (NodeKeywords, "ray_session_logs_should_be_archived", ["session_1", "worker-1"], "worker.log_dir"),
    ],
)
def test_the_step_names_what_it_did_not_check(group, step, arguments, subject):
    context = MagicMock(uses_external_commands=True, is_config_key_ignored=lambda _: True)
    getattr(group(context), step)(*arguments)
    (call,) = context.omissions.record_missed_check.call_args_list
    assert (subject in str(call.args[0]), call.args[0].names) == (True, ("managers",))
