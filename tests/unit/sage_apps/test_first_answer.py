"""A wrong first answer comes with what the replica logged for it."""

from types import SimpleNamespace

import pytest

from sage_apps.services.deployment import ServiceDeployment

REPLICA = "\x1b[36m(ServeReplica:default:Chat pid=532, ip=198.18.1.11)\x1b[0m "


@pytest.mark.parametrize(("line", "is_quoted"), [("KeyError: 'wte'", True), ("INFO no KeyError: 'wte'", False)])
def test_the_output_is_read_again_after_the_requests(line, is_quoted):
    deployment = ServiceDeployment.__new__(ServiceDeployment)
    deployment._service = SimpleNamespace(name="chat:app")
    progress = SimpleNamespace(errors=f"{REPLICA}{line}\n{REPLICA}INFO POST / 500\n")
    deployment._driver = SimpleNamespace(poll_progress=lambda: progress)
    assert ("KeyError: 'wte'" in str(deployment._make_first_answer_error("HTTP 500"))) == is_quoted
    assert deployment._driver_progress is progress
