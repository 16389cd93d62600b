"""An error is Ray's own also when it comes out of a task; what the task's code raised is not."""

from __future__ import annotations

import pytest
from ray.exceptions import ActorDiedError, OutOfDiskError, RayTaskError

from sage_apps.workloads.on_node.driver import is_ray_error


def of_a_task(cause: Exception) -> Exception:
    """What its caller gets."""
    error: Exception = RayTaskError("read", "a traceback", cause).as_instanceof_cause()
    return error


@pytest.mark.parametrize(
    "error", [OutOfDiskError("full"), of_a_task(OutOfDiskError("full")), of_a_task(ActorDiedError())]
)
def test_what_ray_could_not_do_is_an_error_of_rays(error: Exception) -> None:
    assert is_ray_error(error)


@pytest.mark.parametrize("error", [ValueError("x"), of_a_task(ValueError("x")), of_a_task(of_a_task(ValueError("x")))])
def test_what_the_code_of_a_task_raised_is_not(error: Exception) -> None:
    assert not is_ray_error(error)
