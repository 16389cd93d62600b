"""The base classes for groups of keywords."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn

from sage_apps.session import ApplicationSession
from sage_cluster import OperationResult
from sage_cluster.operations.journal import JournalEvent
from sage_harness.context import Context
from sage_harness.gaps import DEDICATED_MACHINE_TAG, GapError, advise_provider, has_any_tag
from sage_harness.redaction import redact
from sage_harness.steps.journal_events import list_events
from sage_harness.steps.operations import store_result
from sage_lab import Capability, Completed
from sage_results.report.log import render_links

MAX_LOGGED_OUTPUT_LENGTH = 2000
"""Command output longer than this is written to a separate file instead of Robot's log."""
SHELL_TIMEOUT_SECONDS = 60.0


class Component:
    """A group of related keywords, with access to the shared test state and to common helpers."""

    def __init__(self, context: Context) -> None:
        self.context = context

    def skip_unless_supported(self, capability: Capability) -> None:
        """Skip the test, giving the reason, if the lab's machines lack this capability."""
        if reason := self.context.lab.unsupported_reason(capability):
            raise GapError(
                f"this lab's machines have no '{capability.value}': {reason}",
                capability.value,
                fix=advise_provider(capability),
            )

    def skip_if_test_would_harm_neighbours(self) -> None:
        """Skip a test that is tagged as needing dedicated machines, if others use the lab's machines too."""
        if self.context.lab.provider == "static" and has_any_tag(DEDICATED_MACHINE_TAG):
            self.skip_unless_supported(Capability.DEDICATED_MACHINE)

    def store_result(self, result: OperationResult) -> OperationResult:
        """Log the result of an operation, and store it for later checks."""
        return store_result(self.context, result)

    def add_to_message(self, line: str) -> None:
        """Append a line to the running test's result message. Outside a test, write the line to the log."""
        if BuiltIn().get_variable_value("${TEST NAME}"):
            BuiltIn().set_test_message(line, append=True, separator="\n")
        else:
            logger.info(line)

    def last_result(self) -> OperationResult:
        """Return the result of this test's last cluster operation. Raises AssertionError if there is none."""
        if self.context.last_result is None:
            raise AssertionError("no operation of this test has ended yet")
        return self.context.last_result

    def get_node_setting(self, node: str, key: str) -> Any:  # noqa: ANN401 - any configuration value
        """Return a node's value for ``key`` from the ``head`` or ``worker`` section of the configuration."""
        return self.context.cluster.config.get(f"{self.get_config_section(node)}.{key}")

    def get_config_section(self, node: str) -> str:
        """Return the name of the configuration section that applies to a node: ``head`` or ``worker``."""
        return "head" if self.context.lab.node(node).role == "head" else "worker"

    def events(self, *kinds: str, since: float = 0.0) -> list[JournalEvent]:
        """Return the recent journal events of the given kinds, oldest first.

        Events before the monotonic time ``since`` are omitted.
        """
        return list_events(self.context, *kinds, since=since)

    def raylets(self) -> dict[str, tuple[str, ...]]:
        """Map each node's name to the Ray node IDs of its raylets.

        A node that is powered off or frozen maps to an empty tuple.
        """
        return {name: node.raylets if node else () for name, node in self.context.snapshot_ray_processes().items()}

    def run_on(
        self, node: str, argv: Sequence[str], user: str = "root", timeout: float = 30.0, stdin: str | None = None
    ) -> Completed:
        """Run a command on a node and log its output. The lab reaches the node outside the cluster's network.

        ``timeout`` is in seconds. Long output is written to a file, and the log links to that file.
        """
        result = self.context.lab.run(node, argv, user=user, timeout=timeout, stdin=stdin)
        self.log_output(node, result.returncode, result.stdout + result.stderr)
        return result

    def shell_on(self, node: str, command: str, user: str = "root", timeout: float = SHELL_TIMEOUT_SECONDS) -> str:
        """Run a shell command on a node and return its output. Raises AssertionError unless it exits with 0."""
        result = self.run_on(node, ["sh", "-c", command], user, timeout)
        if result.returncode:
            raise AssertionError(
                f"'{command}' on {node} ended with status {result.returncode}, should be 0: {result.stderr.strip()}"
            )
        return result.stdout

    def log_output(self, node: str, status: int | None, text: str) -> None:
        """Log a command's output, or a link to a file if the output is long."""
        if len(text) <= MAX_LOGGED_OUTPUT_LENGTH:
            logger.info(f"{node}: status {status}\n{text}")
            return
        directory = self.context.get_results_directory() / "commands"
        directory.mkdir(parents=True, exist_ok=True)
        output_path = directory / f"{len(list(directory.iterdir())) + 1:04d}-{node}.txt"
        output_path.write_text(redact(text))
        logger.info(
            render_links(f"{node}: status {status}", {output_path.name: f"commands/{output_path.name}"}), html=True
        )


class ApplicationComponent(Component):
    """A group of keywords that also use the state of the applications."""

    def __init__(self, session: ApplicationSession) -> None:
        super().__init__(session.context)
        self.session = session
