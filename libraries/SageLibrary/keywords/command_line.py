"""Keywords for `sage-cluster` as a person types it: its exit status, what it prints, and what it did to which node."""

from __future__ import annotations

import json

import yaml
from robot.api.deco import keyword

from SageLibrary.arguments.node_name import NodeName
from SageLibrary.keywords.component import Component
from SageLibrary.steps.commands import call, result_of, should_end_with
from SageLibrary.tags import OPERATION


class CommandLineKeywords(Component):
    """The command line.

    Commands run within this process, which spares the second that a Python of their own needs to import them;
    `Begin Operation` begins a real one.
    """

    @keyword
    def command_should_end_with(self, status: int, command: str, *parts: str) -> None:
        """`sage-cluster` with these arguments ends with this status and prints each of the parts, and no traceback.

        | Command Should End With | 0 | worker list | worker-1 | worker-2 |
        """
        should_end_with(self.context, self.context.lab.config_path, status, command, *parts)

    @keyword
    def answer_in_json_should_have(self, command: str, key: str, value: str) -> None:
        """With ``--json`` the command prints JSON alone; at this dotted key it has this value, read as YAML.

        | Answer In Json Should Have | status | workers.0.state | running |
        """
        done = call(self.context, f"--json {command}")
        found = json.loads(done.stdout)
        for part in filter(None, key.split(".")):
            found = found[int(part)] if isinstance(found, list) else found[part]
        if found != (should := yaml.safe_load(value)):
            raise AssertionError(f"{key} in the answer of '{command}' was '{found}', should be '{should}'")

    @keyword(tags=[OPERATION])
    def command_should_touch_only(self, command: str, touched: str, *running: NodeName) -> None:
        """The operation succeeds; the raylets of these nodes, in one word or none, came, went or are new, no others.

        Afterwards Ray runs on the ``running`` nodes alone, and the result names each node that was touched.

        | Command Should Touch Only | worker restart worker-1 | worker-1 | head | worker-1 | worker-2 |
        """
        before = self.raylets()
        done = call(self.context, f"--json {command}")
        result = self.keep(result_of(done.stdout, command, done.output))
        after = self.raylets()
        if done.exit_code or not result.success:
            raise AssertionError(f"'{command}' ended with status {done.exit_code}, should be 0:\n{result.message}")
        changed = [name for name in before if before[name] != after[name]]
        stopped = [name for name in changed if before[name]]
        undrained = [name for name in stopped if f"{name}: draining" not in done.stderr]
        if "--rolling" in command and undrained:
            raise AssertionError(f"the nodes that '{command}' did not drain were {undrained}, should be none")
        if changed != touched.split():
            raise AssertionError(f"the nodes that '{command}' touched were {changed}, should be {touched.split()}")
        if unnamed := set(changed) - {node.name for node in result.nodes}:
            raise AssertionError(f"the result of '{command}' did not name {sorted(unnamed)}, should name all")
        if (runs := [name for name, raylets in after.items() if raylets]) != list(running):
            raise AssertionError(f"Ray ran on {runs} after '{command}', should run on {list(running)}")
