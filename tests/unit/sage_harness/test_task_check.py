"""The verdicts of the task that follows a repair."""

from types import SimpleNamespace

import pytest

from sage_harness.observers.process_table import NodeRayState
from sage_harness.steps import task_check
from sage_lab import Completed
from sage_lab.faults import FaultKind
from sage_results.recording.verdict import DeadlineError

RAYLETS = """\
 7 raylet --node_id=ff99 --python_worker_command=/other/python worker.py --gcs-address=head:6600
 8 raylet --node_id=aa11 --python_worker_command=/managed/python worker.py --gcs-address=head:6379
"""
NODES = {"head": NodeRayState(("aa11",), 1), "worker-1": NodeRayState(("bb22",)), "worker-2": None}


@pytest.fixture
def check(context, monkeypatch):
    """Return a function that checks a node, and returns the driver's command and what was not checked."""

    def run_check(output, status=0, *, node="worker-1", image=False, faults=()):
        commands = []
        answers = {"ps": (0, RAYLETS), "test": (int(image), ""), "timeout": (status, output)}

        def run(_, argv, **__):
            commands.append(" ".join(argv))
            return Completed(argv, *answers[argv[0]], "")

        context.lab.run, context.snapshot_ray_processes = run, lambda: NODES
        monkeypatch.setattr(task_check, "active", lambda _: [SimpleNamespace(kind=kind) for kind in faults])
        gap = task_check.assert_nodes_run_a_task(context, [node])
        return commands[-1], [str(gap)] if gap else []

    return run_check


def test_the_driver_uses_the_python_and_address_of_the_clusters_raylet(check):
    command, reasons = check("connected\nran on bb22\n")
    assert "/managed/python - head:6379 8 " in command
    assert not reasons


@pytest.mark.parametrize(
    ("output", "status", "image", "error"),
    [
        ("connected\n", 0, False, DeadlineError),
        ("connected\n", 0, True, DeadlineError),
        ("", 124, False, DeadlineError),
        ("connected\nfailed: the worker died\n", 0, False, AssertionError),
        ("", 1, False, AssertionError),
    ],
)
def test_a_node_that_runs_no_task_fails(check, output, status, image, error):
    with pytest.raises(AssertionError, match="no task ran on worker-1") as raised:
        check(output, status, image=image)
    assert raised.type is error


def test_a_node_without_a_raylet_fails(check):
    with pytest.raises(AssertionError, match="without Ray were worker-2"):
        check("", node="worker-2")


def test_a_failure_during_another_fault_is_not_checked(check):
    _, (reason,) = check("connected\n", faults=[FaultKind.DISK_FULL])
    assert "disk full" in reason


def test_an_image_with_another_ray_is_not_checked(check):
    command, (reason,) = check("", 1, image=True)
    assert "/managed/python" not in command
    assert "image" in reason
