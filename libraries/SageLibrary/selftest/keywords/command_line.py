"""Keywords that check the exit status, output and effects of ``sage-cluster`` commands."""

from __future__ import annotations

import json

import yaml
from robot.api.deco import keyword

from sage_harness.blame import make_operation_error
from sage_harness.steps.commands import check_command_result, parse_operation_result, run_cli_command
from sage_harness.vocabulary.node_name import NodeName
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG, OPERATION_TAG


class CommandLineKeywords(Component):
    """Command line.

    For speed, these keywords run ``sage-cluster`` inside the test process. `Start Background Operation` runs it in a
    separate process.
    """

    @keyword(tags=[CHECK_TAG])
    def command_should_exit_with(self, status: int, command: str, *parts: str) -> None:
        """Runs a ``sage-cluster`` command. Fails unless it exits with ``status`` and prints all ``parts``.

        Also fails on a traceback, or if an error is not printed to standard error.

        | Command Should Exit With | 0 | worker list | worker-1 | worker-2 |
        """
        check_command_result(self.context, self.context.lab.config_path, status, command, *parts)

    @keyword(tags=[CHECK_TAG])
    def json_output_should_contain_value(self, command: str, key: str, value: str) -> None:
        """Runs a ``sage-cluster`` command with ``--json``. Fails unless the output has ``value`` at the dotted ``key``.

        ``value`` is read as YAML. Also fails if the output is not pure JSON.

        | Json Output Should Contain Value | status | workers.0.state | running |
        """
        command_result = run_cli_command(self.context, f"--json {command}")
        actual = json.loads(command_result.stdout)
        for key_segment in filter(None, key.split(".")):
            actual = actual[int(key_segment)] if isinstance(actual, list) else actual[key_segment]
        if actual != (expected := yaml.safe_load(value)):
            raise AssertionError(f"{key} in the answer of '{command}' was '{actual}', should be '{expected}'")

    @keyword(tags=[OPERATION_TAG])
    def command_should_affect_only_these_nodes(self, command: str, touched: str, *running: NodeName) -> None:
        """Runs a ``sage-cluster`` operation and checks which raylets it started, stopped or replaced.

        ``touched`` lists, separated by spaces, the nodes whose raylets the operation is expected to change. These nodes
        must also appear in the operation's result. ``running`` lists the nodes that must run Ray afterwards. Give both
        lists in the lab's node order. Fails if the operation fails or either list does not match. With ``--rolling``,
        each node must be drained before it is stopped.

        | Command Should Affect Only These Nodes | worker restart worker-1 | worker-1 | head | worker-1 | worker-2 |
        """
        raylets_before = self.raylets()
        command_result = run_cli_command(self.context, f"--json {command}")
        result = self.store_result(parse_operation_result(command_result.stdout, command, command_result.output))
        raylets_after = self.raylets()
        if command_result.exit_code or not result.success:
            raise make_operation_error(
                f"'{command}' ended with status {command_result.exit_code}, should be 0:\n{result.message}", result
            )
        changed_nodes = [name for name in raylets_before if raylets_before[name] != raylets_after[name]]
        stopped_or_restarted_nodes = [name for name in changed_nodes if raylets_before[name]]
        undrained_nodes = [
            name for name in stopped_or_restarted_nodes if f"{name}: draining" not in command_result.stderr
        ]
        if "--rolling" in command and undrained_nodes:
            raise AssertionError(f"the nodes that '{command}' did not drain were {undrained_nodes}, should be none")
        if changed_nodes != touched.split():
            raise AssertionError(
                f"the nodes that '{command}' touched were {changed_nodes}, should be {touched.split()}"
            )
        if unreported_nodes := set(changed_nodes) - {node.name for node in result.nodes}:
            raise AssertionError(f"the result of '{command}' did not name {sorted(unreported_nodes)}, should name all")
        if (running_nodes := [name for name, raylets in raylets_after.items() if raylets]) != list(running):
            raise AssertionError(f"Ray ran on {running_nodes} after '{command}', should run on {list(running)}")
