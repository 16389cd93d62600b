"""Searches the logs of Ray and its applications on the nodes, starting at saved offsets."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from sage_harness.redaction import redact
from sage_lab.providers import Machine

SEARCH_SCRIPT = """
import json, pathlib, sys
order = json.load(sys.stdin)
sizes, found = {}, None
logs = pathlib.Path(order["directory"], "session_latest/logs").resolve()
for path in [*map(pathlib.Path, order["files"]), *logs.rglob("*")]:
    try:
        if not path.is_file():
            continue
        sizes[str(path)] = size = path.stat().st_size
        start = order["offsets"].get(str(path), 0)
        if order["text"] and not found:
            with path.open("rb") as file:
                file.seek(start if start <= size else 0)  # it was rotated
                line = next((line for line in file if order["text"].encode() in line), None)
            found = line and path.name + ": " + line.decode(errors="replace").strip()
    except OSError:
        continue
print(json.dumps({"sizes": sizes, "found": found}))
"""


@dataclass
class LogOffsets:
    """Remembers the size of each log file on each node, so that a search can skip older lines.

    The output of the most recent job is stored here too, because Ray does not write it to a log.
    """

    log_sizes_by_node: dict[str, Mapping[str, int]] = field(default_factory=dict)
    job_output: str = ""
    job_files: Sequence[str] = ()
    """The files on the head that have the job's output while it runs."""

    def save_log_sizes(self, node: Machine, ray_directory: str) -> None:
        """Save the current sizes of the node's logs, so that `search_new_lines` searches only newer lines."""
        self.log_sizes_by_node[node.name] = self._run_search_script(node, ray_directory, "")["sizes"]

    def search_new_lines(self, node: Machine, ray_directory: str, text: str) -> str:
        """Search a node's logs for ``text``, skipping the lines that were written before `save_log_sizes` was called.

        Return the first matching line as ``file name: line``, or an empty string if no line matches.
        """
        if node.role == "head":
            for line in self.job_output.splitlines():
                if text in line:
                    return f"the job's output: {line}"
        return redact(str(self._run_search_script(node, ray_directory, text)["found"] or ""))

    def _run_search_script(self, node: Machine, ray_directory: str, text: str) -> Any:  # noqa: ANN401 - parsed JSON
        offsets, files = self.log_sizes_by_node.get(node.name, {}), self.job_files if node.role == "head" else ()
        request = {"directory": ray_directory, "files": files, "text": text, "offsets": offsets}
        return json.loads(
            node.run([node.python, "-S", "-c", SEARCH_SCRIPT], user="sage", stdin=json.dumps(request)).stdout
        )
