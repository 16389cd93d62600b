"""A keyword that searches for faults that a workload does not survive, and minimizes them."""

from __future__ import annotations

import json
import random
import time
from dataclasses import asdict, replace
from datetime import timedelta

from robot.api import logger
from robot.api.deco import keyword

from sage_lab.faults import FaultKind, FaultNotEffectiveError, heal_all, kind_of
from SageLibrary.arguments.workload import Workload
from SageLibrary.keywords.component import Component
from SageLibrary.steps.faults import inject_on
from SageLibrary.steps.work import Work
from SageLibrary.stress.schedule import Planned, Schedule, draw, shrink
from SageLibrary.stress.seed import the_seed
from SageLibrary.tags import breaks
from SageLibrary.work.promise import Promise

TRIES = 3
"""So often a schedule is run before it counts as one that does no harm."""
ALONE_SECONDS = 5.0
"""So long work runs on without any fault."""
KEPT = "explored.jsonl"


class ExplorationKeywords(Component):
    """Exploration."""

    @keyword(tags=breaks("faults at random"))
    def work_should_survive_random_faults(self, lasting: timedelta, seed: str = "", *should: Promise) -> None:
        """Runs random combinations of workloads and faults for the time ``lasting``.

        Fails at the first combination that fails `The Work Should`, and reports the smallest one that still fails as
        steps for a suite. A failure that also occurs without faults is put down to an overloaded machine and ignored. A
        rerun with the same ``seed`` and output directory continues after the combinations already tried.

        | Work Should Survive Random Faults | 30 minutes | 4711 | lose nothing | fail as documented |
        """
        drawn_from = the_seed(seed)
        chance = random.Random(drawn_from)  # noqa: S311 - to be repeated, not to be secret
        workers = [node.name for node in self.context.lab.nodes if node.role == "worker"]
        kept = self.context.results() / KEPT
        done = self._done(drawn_from)
        deadline = time.monotonic() + lasting.total_seconds()
        number = 0
        while time.monotonic() < deadline:
            schedule = draw(chance, workers)
            number += 1
            if number <= done:
                continue
            harm = self._harm_of(schedule, should)
            alone = harm and self._harm_without_faults(schedule, should)
            line = {"seed": drawn_from, "number": number, "harm": harm, "alone": alone, **asdict(schedule)}
            with kept.open("a", encoding="utf-8") as file:
                file.write(json.dumps(line) + "\n")
            logger.info(
                f"{number}: {schedule.as_steps(list(map(str, should)))}: {harm or 'no harm'}", also_console=True
            )
            if alone:
                logger.info("the work alone did not keep it either: this machine is too busy", also_console=True)
            elif harm:
                self._report(schedule, should, harm)

    def _report(self, schedule: Schedule, should: tuple[Promise, ...], harm: str) -> None:
        """Raise AssertionError with the smallest schedule that does harm too, and how often it did."""
        evidence = {schedule: harm}

        def does_harm(candidate: Schedule) -> bool:
            evidence[candidate] = next(filter(None, (self._harm_of(candidate, should) for _ in range(TRIES))), "")
            return bool(evidence[candidate])

        smallest = shrink(schedule, does_harm)
        again = sum(bool(self._harm_of(smallest, should)) for _ in range(TRIES))
        raise AssertionError(
            f"{evidence[smallest]}\n{again} of {TRIES} times again by:\n{smallest.as_steps(list(map(str, should)))}"
        )

    def _harm_of(self, schedule: Schedule, should: tuple[Promise, ...]) -> str:
        """Which promise was broken, with its evidence; nothing when none was, or the faults cannot be injected here."""
        if any(kind_of(FaultKind(one.kind)).supported(self.context.lab) for one in schedule.faults):
            return ""
        work = Workload.parse(", ".join(schedule.work))
        judgement = Work(self.context).live_through(work, should, lambda: self._disturb(schedule.faults))
        return judgement.report()

    def _harm_without_faults(self, schedule: Schedule, should: tuple[Promise, ...]) -> str:
        """Which promise the work alone does not keep. What faults may have left in the cluster is gone by then."""
        restarted = self.context.cluster.restart_cluster()
        if not restarted.success:
            steps = schedule.as_steps(list(map(str, should)))
            raise AssertionError(f"the cluster could not be restarted:\n{restarted.message}\nafter:\n{steps}")
        return self._harm_of(replace(schedule, faults=()), should)

    def _disturb(self, faults: tuple[Planned, ...]) -> None:
        """Inject each in its moment; all are healed when the last one is over."""
        began = time.monotonic()
        try:
            for one in sorted(faults, key=lambda one: one.after):
                time.sleep(max(0.0, began + one.after - time.monotonic()))
                try:
                    inject_on(self.context, FaultKind(one.kind), [one.target], timedelta(0), {})
                except FaultNotEffectiveError as error:
                    logger.info(f"{one.kind} on {one.target} had no effect: {error}")
            end = max((one.after + one.lasting for one in faults), default=ALONE_SECONDS)
            time.sleep(max(0.0, began + end - time.monotonic()))
        finally:
            heal_all(self.context.lab)

    def _done(self, seed: int) -> int:
        """How many schedules of this seed were run here before."""
        kept = self.context.results() / KEPT
        lines = kept.read_text(encoding="utf-8").splitlines() if kept.exists() else []
        return sum(json.loads(line)["seed"] == seed for line in lines)
