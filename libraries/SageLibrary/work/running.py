"""Workloads on the head of a lab, from their begin to the events that they leave on all nodes."""

from __future__ import annotations

import secrets
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from sage_lab import Lab
from sage_results.recording.events import Event, of_text
from sage_results.recording.verdict import InfraError
from SageLibrary.waiting import scaled
from SageLibrary.work.driver import Driver
from SageLibrary.work.on_node.executions import BOOT

ON_NODE = Path(__file__).parent / "on_node"
END_SECONDS = 90.0
"""Longer than any request may take."""
SAID = 2000
"""So many characters of what the driver wrote besides are kept."""
DIARY = 'for place in /var/tmp /dev/shm; do if [ -e "$place/$0" ]; then cat "$place/$0"; rm "$place/$0"; fi; done'


class RunningWork:
    """Workloads that ask the cluster of a lab from now on, at a steady rate."""

    def __init__(
        self,
        lab: Lab,
        programs: Sequence[Path],
        python: str,
        address: str,
        environ: Mapping[str, str],
        wheels: Sequence[Path] = (),
    ) -> None:
        """Return when all of them ask. ``python`` is the head's with Ray, ``address`` that of its GCS.

        Ray brings the ``wheels`` to all nodes.

        AssertionError with their driver's output when it ended instead.
        """
        self._lab = lab
        self._run = secrets.token_hex(4)
        files = [*programs, ON_NODE / "driver.py", ON_NODE / "executions.py"]
        words = ["driver.py", address, self._run, f"{scaled(1):g}", *(program.stem for program in programs)]
        self._driver = Driver(lab, python, files, words, environ, len(programs), wheels)

    def end(self) -> list[Event]:
        """Let them ask no more, wait until all is answered, and gather what they and all nodes wrote."""
        ended = self._driver.wait(scaled(END_SECONDS))
        asked = by_this_clock(self._lab, "head", ended.output)
        with ThreadPoolExecutor(max_workers=len(self._lab.nodes)) as pool:
            diaries = pool.map(self._diary, (node.name for node in self._lab.nodes))
            executed = [event for diary in diaries for event in diary]
        return [*asked, *executed, Event(time.monotonic(), "driver ended", "head", {"said": ended.errors[-SAID:]})]

    def _diary(self, node: str) -> list[Event]:
        """What ran on a node, by this machine's clock and the lab's name for the node."""
        done = self._lab.run(node, ["sh", "-c", DIARY, f"sage-work-{self._run}"])
        if done.returncode:
            raise InfraError(f"the diary of {node} cannot be read: {done.stderr.strip()}")
        return [replace(event, node=node) for event in by_this_clock(self._lab, node, done.stdout)]


def by_this_clock(lab: Lab, node: str, text: str) -> list[Event]:
    """The events of a node; its clock is asked, and one of this machine's kernel is this machine's.

    Events from before its last boot are placed by the time of day, since its clock began anew with that boot.
    """
    asked = time.monotonic()
    uptime, _, boot = lab.run(node, ["cat", "/proc/uptime", str(BOOT)]).stdout.split()
    took = time.monotonic() - asked
    late = 0.0 if boot == BOOT.read_text(encoding="utf-8").strip() else float(uptime) - asked - took / 2
    day = time.time() - time.monotonic()

    def at(event: Event) -> float:
        is_older = event.details.get("boot", boot) != boot
        return float(event.details["wall"]) - day if is_older else event.at - late

    return [replace(event, at=at(event)) for event in of_text(text).events]
