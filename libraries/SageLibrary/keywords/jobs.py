"""Keywords that run Ray driver scripts from ``resources/jobs`` on the head and check their output."""

from __future__ import annotations

import json
from datetime import timedelta

from robot.api.deco import keyword

from sage_apps.driver import Driver, ProgramProgress, ProgramResult
from sage_cli.data import find_data_path
from sage_harness.context import Context
from sage_harness.observers.ray_watch import list_alive_nodes
from sage_harness.steps.drivers import get_driver_environ, get_driver_python_path, get_gcs_address
from sage_harness.vocabulary.node_name import NodeName
from sage_harness.waiting import NO_WAIT, await_value, choose_error_type, format_for_message, scale_seconds
from sage_results.recording.verdict import DeadlineError
from SageLibrary.component import MAX_LOGGED_OUTPUT_LENGTH, Component
from SageLibrary.tags import CHECK_TAG

DRIVER_SCRIPTS_DIRECTORY = "resources/jobs"
DRIVER_RUN_TIMEOUT_SECONDS = 90.0
DRIVER_START_TIMEOUT_SECONDS = 60.0
GCS_TIMEOUT_SECONDS = 30.0
DEFAULT_ANSWER_TIMEOUT = timedelta(seconds=DRIVER_RUN_TIMEOUT_SECONDS)


class DriverScriptError(AssertionError):
    """Raised when a driver script exits with an error."""

    ROBOT_SUPPRESS_NAME = True


_DRIVER_ERRORS = (DriverScriptError, DeadlineError)
"""The errors of a script that may pass, for example once Ray has given up a lost node."""


class DriverScriptKeywords(Component):
    """Driver scripts."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._drivers: list[Driver] = []

    @keyword(tags=[CHECK_TAG])
    def live_ray_nodes_should_be(self, *nodes: NodeName, within: timedelta = NO_WAIT) -> None:
        """Fails unless Ray's GCS lists exactly these nodes as alive. ``within`` is how long to wait.

        | Live Ray Nodes Should Be | head | worker-1 | worker-2 |
        """
        lab, config = self.context.lab, self.context.cluster.config

        def list_live_nodes() -> list[str]:
            try:
                return list_alive_nodes(lab, config, scale_seconds(GCS_TIMEOUT_SECONDS))
            except OSError as error:
                error_type = DeadlineError if isinstance(error, TimeoutError) else AssertionError
                raise error_type(f"Ray at {get_gcs_address(self.context)} does not list its nodes: {error}") from error

        expected = sorted(map(str, nodes))
        if (live := await_value(list_live_nodes, expected, within, retry_on=(AssertionError,))) != expected:
            raise choose_error_type(within)(
                f"the live Ray nodes were {format_for_message(live)}, should be {format_for_message(expected)}"
            )

    @keyword(tags=[CHECK_TAG])
    def a_task_should_run_on_nodes(self, *nodes: NodeName, within: timedelta = NO_WAIT) -> None:
        """Runs one Ray task on each node of the cluster. Fails unless the tasks ran on exactly these nodes.

        ``within`` is how long to repeat that while a task fails or the nodes are others.

        | A Task Should Run On Nodes | head | worker-1 | worker-2 |
        """

        def run_tasks() -> list[str]:
            return sorted(json.loads(self.run_driver_script("task_on_every_node.py").splitlines()[-1]))

        if (hosts := await_value(run_tasks, sorted(map(str, nodes)), within, retry_on=_DRIVER_ERRORS)) != sorted(nodes):
            raise choose_error_type(within)(
                f"the tasks ran on {format_for_message(sorted(hosts))}, should be {format_for_message(sorted(nodes))}"
            )

    @keyword
    def run_driver_script(self, script: str) -> str:
        """Runs a driver script from ``resources/jobs`` on the head and returns its standard output.

        The script gets the GCS address as its first argument. Fails if it exits with an error or takes over 90 seconds.
        For your own application, use `Submit Job`.

        | ${output}= | Run Driver Script | nodes_alive.py |
        """
        result = self._start_driver(script).stop_and_wait(scale_seconds(DRIVER_RUN_TIMEOUT_SECONDS))
        self.log_output("head", result.status, result.output + result.errors)
        if result.status != 0:
            raise self._make_driver_error(script, result, DRIVER_RUN_TIMEOUT_SECONDS)
        return result.output

    @keyword
    def start_driver_script(self, script: str, *arguments: str) -> None:
        """Starts a driver script from ``resources/jobs`` on the head and waits until it prints ``running``.

        The script's first argument is the GCS address, followed by ``arguments``. Fails unless the script prints
        ``running`` within 60 seconds. Check its result with `Driver Script Output Should Be`.

        | Start Driver Script | sum_with_retries.py |
        """
        self.shell_on("head", "rm -f /tmp/job.enough", "sage")  # suites end a script with this file
        driver = self._start_driver(script, *arguments)
        if not driver.await_output(
            lambda progress: "running" in progress.output + progress.errors, scale_seconds(DRIVER_START_TIMEOUT_SECONDS)
        ):
            raise self._make_driver_error(script, driver.stop_and_wait(0), DRIVER_START_TIMEOUT_SECONDS)
        self._drivers.append(driver)
        with self.context.cleanups.use_outermost_suite_scope():  # a later test may check the answer
            self.context.cleanups.add(lambda: self._drivers.pop().stop_and_wait(0))

    @keyword(tags=[CHECK_TAG])
    def driver_script_output_should_be(self, answer: str, timeout: timedelta = DEFAULT_ANSWER_TIMEOUT) -> None:
        """Waits for the script started by `Start Driver Script` to print its answer, and checks that answer.

        Fails unless the script prints a line such as ``answer 42``, with the expected value, within ``timeout``.

        | Start Driver Script | sum_with_retries.py |
        | Driver Script Output Should Be | 333283335000 | timeout=2 minutes |
        """
        if not self._drivers:
            raise AssertionError("no job is running; call 'Start Driver Script' first")
        self._drivers[-1].await_output(
            lambda progress: _find_last_answer_line(progress).startswith("answer "), scale_seconds(timeout)
        )
        progress = self._drivers[-1].poll_progress()
        if _find_last_answer_line(progress) != f"answer {answer}":
            output_tail = progress.output[-MAX_LOGGED_OUTPUT_LENGTH:] + progress.errors[-MAX_LOGGED_OUTPUT_LENGTH:]
            raise AssertionError(
                f"the job answered '{_find_last_answer_line(progress)}', should be 'answer {answer}'; "
                f"its output:\n{output_tail}"
            )

    @keyword(tags=[CHECK_TAG])
    def result_from_each_node_should_be(self, answers: str, answer: str, *nodes: NodeName) -> None:
        """Fails unless a driver script reported results for exactly these nodes, and each result equals ``answer``.

        ``answers`` is the output of `Run Driver Script`. Its last line must be a JSON object that maps node names to
        results. ``answer`` is read as JSON.

        | ${output}= | Run Driver Script | sage_on_every_node.py |
        | Result From Each Node Should Be | ${output} | [1, 4, 9, 16, 25] | head | worker-1 | worker-2 |
        """
        actual = json.loads(answers.splitlines()[-1])
        expected = {node: json.loads(answer) for node in nodes}
        if actual != expected:
            raise AssertionError(
                f"the job's answers were {format_for_message(actual)}, should be {format_for_message(expected)}"
            )

    def _start_driver(self, script: str, *arguments: str) -> Driver:
        context, script_path = self.context, find_data_path(DRIVER_SCRIPTS_DIRECTORY, script, ".py")
        environ = get_driver_environ(context)
        argv = [script_path.name, get_gcs_address(context), *arguments]
        return Driver(context.lab, get_driver_python_path(context), [script_path], argv, environ)

    def _make_driver_error(self, script: str, driver_result: ProgramResult, timeout_seconds: float) -> AssertionError:
        if driver_result.status is None:
            address = get_gcs_address(self.context)
            return DeadlineError(
                f"{script} made no progress with Ray at {address} within {scale_seconds(timeout_seconds):g} s"
            )
        return DriverScriptError(
            f"{script} ended with status {driver_result.status}: "
            f"{(driver_result.errors or driver_result.output)[-MAX_LOGGED_OUTPUT_LENGTH:]}"
        )


def _find_last_answer_line(driver_progress: ProgramProgress) -> str:
    """Return the script's most recent "answer ..." line. If there is none, return its last line of output.

    The answer is not always the final line, because Ray may print a warning about a dead raylet after it.
    """
    return next(
        (line.rstrip() for line in reversed(driver_progress.output.splitlines()) if line.startswith("answer ")),
        driver_progress.last_line,
    )
