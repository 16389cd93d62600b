"""Keywords that run Ray driver scripts from ``resources/jobs`` on the head and check their output."""

from __future__ import annotations

import json
from datetime import timedelta

from robot.api.deco import keyword

from sage_cli.data import find
from sage_lab import CommandTimeoutError
from SageLibrary.arguments.node_name import NodeName
from SageLibrary.keywords.component import Component
from SageLibrary.steps.drivers import driver_environ, driver_python, gcs_address
from SageLibrary.waiting import as_text, scaled

JOBS = "resources/jobs"
POLL_SECONDS = 0.2
JOB_SECONDS = 90.0
BEGIN_SECONDS = 60.0
JOB_TIME = timedelta(seconds=JOB_SECONDS)


class JobKeywords(Component):
    """Driver scripts."""

    @keyword
    def ray_itself_should_know_nodes(self, *nodes: NodeName) -> None:
        """Fails unless a Ray driver on the head sees exactly these nodes alive.

        | Ray Itself Should Know Nodes | head | worker-1 | worker-2 |
        """
        by_name = {node.name: node.cluster_address for node in self.context.lab.nodes}
        answer = [by_name.get(one, one) for one in json.loads(self.run_job("nodes_alive.py").splitlines()[-1])]
        addresses = sorted(self.context.lab.node(node).cluster_address for node in nodes)
        if sorted(answer) != addresses:
            raise AssertionError(f"the nodes Ray knows were {as_text(sorted(answer))}, should be {as_text(addresses)}")

    @keyword
    def a_task_should_run_on_nodes(self, *nodes: NodeName) -> None:
        """Runs one Ray task on each node of the cluster. Fails unless the tasks ran on exactly these nodes.

        | A Task Should Run On Nodes | head | worker-1 | worker-2 |
        """
        hosts = json.loads(self.run_job("task_on_every_node.py").splitlines()[-1])
        if sorted(hosts) != sorted(nodes):
            raise AssertionError(f"the tasks ran on {as_text(sorted(hosts))}, should be {as_text(sorted(nodes))}")

    @keyword
    def run_job(self, script: str) -> str:
        """Runs a driver script from ``resources/jobs`` on the head and returns its standard output.

        The script gets the GCS address as its first argument. Fails if it exits with an error or takes over 90 seconds.
        For your own application, use `Submit Job`.

        | ${output}= | Run Job | nodes_alive.py |
        """
        source = find(JOBS, script, ".py").read_text(encoding="utf-8")
        return self._run_driver(
            script, [driver_python(self.context), "-", gcs_address(self.context)], JOB_SECONDS, source
        )

    @keyword
    def job_begins(self, script: str, *arguments: str) -> None:
        """Starts a driver script from ``resources/jobs`` on the head and waits until it prints ``running``.

        The script gets the GCS address, then ``arguments``. Fails if it exits first or takes over 60 seconds to print
        that. Check its result with `Job Should Answer`.

        | Job Begins | sum_with_retries.py |
        """
        begin = (
            'rm -f /tmp/job.*; setsid "$0" -c "$@" </dev/null >/tmp/job.out 2>&1 & echo $! >/tmp/job.pid; '
            + _until_job("grep -qs running /tmp/job.out")
            + "; grep -q running /tmp/job.out || { tail -n 30 /tmp/job.out >&2; exit 1; }"
        )
        source = find(JOBS, script, ".py").read_text(encoding="utf-8")
        self._run_driver(
            script,
            ["sh", "-c", begin, driver_python(self.context), source, gcs_address(self.context), *arguments],
            BEGIN_SECONDS,
        )

    @keyword
    def job_should_answer(self, answer: str, timeout: timedelta = JOB_TIME) -> None:
        """Waits for the script of `Job Begins`. Fails unless its last line is ``answer`` and this value in time.

        | Job Begins | sum_with_retries.py |
        | Job Should Answer | 333283335000 | timeout=2 minutes |
        """
        seconds = scaled(timeout)
        wait = _until_job("tail -n 1 /tmp/job.out | grep -q '^answer '") + "; tail -n 1 /tmp/job.out"
        done = self.run_on("head", ["timeout", f"{seconds:g}", "sh", "-c", wait], "sage", timeout.total_seconds() + 5)
        if done.stdout.strip() != f"answer {answer}":
            output = self.run_on("head", ["tail", "-n", "30", "/tmp/job.out"]).stdout
            raise AssertionError(
                f"the job answered '{done.stdout.strip()}', should be 'answer {answer}'; its output:\n{output}"
            )

    @keyword
    def job_should_answer_on_nodes(self, answers: str, answer: str, *nodes: NodeName) -> None:
        """Fails unless the last line of ``answers`` is a JSON object that maps exactly these nodes to ``answer``.

        ``answers`` is the output of `Run Job`; ``answer`` is read as JSON.

        | ${output}= | Run Job | sage_on_every_node.py |
        | Job Should Answer On Nodes | ${output} | [1, 4, 9, 16, 25] | head | worker-1 | worker-2 |
        """
        found = json.loads(answers.splitlines()[-1])
        wanted = {node: json.loads(answer) for node in nodes}
        if found != wanted:
            raise AssertionError(f"the job's answers were {as_text(found)}, should be {as_text(wanted)}")

    def _run_driver(self, script: str, argv: list[str], seconds: float, stdin: str | None = None) -> str:
        try:
            done = self.run_on("head", [*self._env(), *argv], "sage", seconds, stdin)
        except CommandTimeoutError as error:  # it waits for Ray: the cluster's failure, not the lab's
            address = gcs_address(self.context)
            raise AssertionError(f"{script} made no progress with Ray at {address} within {seconds:g} s") from error
        if done.returncode:
            raise AssertionError(f"{script} ended with status {done.returncode}: {done.stderr[-2000:]}")
        return done.stdout

    def _env(self) -> list[str]:
        """What has to stand before a driver's command."""
        environ = {**driver_environ(self.context), "SAGE_SLOWDOWN": f"{scaled(1):g}"}
        return ["env", *(f"{name}={value}" for name, value in environ.items())]


def _until_job(condition: str) -> str:
    """A shell loop that ends when the condition holds or the job has ended. Each turn costs a slow node much CPU."""
    return f'until {condition} || ! kill -0 "$(cat /tmp/job.pid)" 2>/dev/null; do sleep {scaled(POLL_SECONDS):g}; done'
