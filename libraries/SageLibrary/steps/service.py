"""Deploys a user's Ray Serve application, and sends it requests while faults come and go."""

from __future__ import annotations

import json
import math
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from functools import cached_property, partial

from robot.api import logger

from sage_cli.waiting import Deadline, poll
from sage_results.recording.events import Event, of_text
from sage_results.recording.findings import with_advice
from sage_results.recording.progress import STEP
from sage_results.recording.verdict import ApplicationError, InconclusiveError, WrongResultError
from sage_results.recording.work import WorkFigures
from SageLibrary.application.access_log import without_successful_requests
from SageLibrary.application.advice import LOST_ACTOR, Conditions, advice_for
from SageLibrary.application.capacity import overload_in
from SageLibrary.application.components import ACTOR, HEAD, Placement, PlacementHistory, components_on, worker_with
from SageLibrary.application.coverage import Coverage
from SageLibrary.application.gcs_watch import GcsWatch
from SageLibrary.application.serve_status import ServeStatus
from SageLibrary.application.service import Service
from SageLibrary.application.shortage import lasting_shortage
from SageLibrary.application.sources import SHARED
from SageLibrary.application.traffic import Probe, Traffic
from SageLibrary.arguments.row import Row
from SageLibrary.arguments.target import EACH_COMPONENT, Target
from SageLibrary.context import Context
from SageLibrary.ray_processes import replicas_on, titles_on
from SageLibrary.steps.faults import need_faults
from SageLibrary.steps.staging import ON_NODE, Stage, await_cluster, members, names_by_address, watch_gcs
from SageLibrary.steps.work import Work
from SageLibrary.waiting import scaled
from SageLibrary.work import history
from SageLibrary.work.driver import Driver, Progress
from SageLibrary.work.judge import judge
from SageLibrary.work.promise import Promise
from SageLibrary.work.running import by_this_clock

SERVE_DRIVER = ON_NODE / "sage_serve_driver.py"
REPLICAS_SECONDS = 120.0
"""How long replicas may take to return when the row sets no longer limit."""
SHUTDOWN_SECONDS = 45.0
FIRST_ANSWER_SECONDS = 10.0
AFTER_SECONDS = 2.0
"""How long requests go on when everything is back."""
POLL_SECONDS = 1.0
MESSAGE_LINES = 12
BASELINE_SECONDS = 4.0
BASELINE_REQUESTS = 6
WARM_UP_SECONDS, UPSCALE_SECONDS = 10.0, 60.0
"""How long a service may fail to carry its rate at first. Serve adds replicas after 30 s by default."""
LOST_REQUESTS = (
    "Serve does not repeat the requests that a lost replica had accepted: retry them in the client, "
    "and lower health_check_period_s and health_check_timeout_s so that it is replaced sooner"
)


class ServedApplication:
    """A service that runs until the test, or else the suite, ends."""

    def __init__(self, context: Context, service: Service, probe: Probe, timeout: timedelta) -> None:
        """Deploy it, and wait for its first right answer. Raises ApplicationError."""
        self._context, self._service, self._probe = context, service, probe
        self._timeout = scaled(timeout)
        needs_shared = SHARED in " ".join(service.sources.environment.values())
        self._stage = Stage(context, service.sources, needs_shared_directory=needs_shared)
        self._driver: Driver | None = None
        self._progress = Progress(is_running=False, output="", errors="")
        self._has_failed = False
        self._spread: set[str] = set()
        """The deployments that began with replicas on several nodes."""
        context.cleanups.add(self.shut_down)
        self._deploy()

    def shut_down(self) -> None:
        """Delete the service, if it runs."""
        driver, self._driver = self._driver, None
        if driver:
            driver.wait(scaled(SHUTDOWN_SECONDS))

    def survive(self, row: Row, should: Sequence[Promise]) -> str:
        """Send requests while a row's faults come and go, and return in words how it went.

        Raises AssertionError, or InconclusiveError when the faults met no replica.
        """
        need_faults(self._context, row.faults)
        self._restore()
        self._check_baseline(should)
        if row.target != EACH_COMPONENT:
            return self._describe([self._hit(row, should)])
        coverage, figures = Coverage(), list[WorkFigures]()
        with coverage.row():
            while not figures or coverage.remaining:
                if self._crowded():  # else this fault would be judged for the last one's effect
                    self._deploy()
                placement = self._placement()
                copies = Counter({component: nodes.total() for component, nodes in placement.items()})
                coverage.learn(copies, {one: math.inf for one, nodes in placement.items() if nodes.keys() - {HEAD}})
                if not (component := coverage.next_target()):
                    break
                if worker := worker_with(placement, component, coverage.remaining):
                    hit = components_on(placement, [worker])
                    coverage.hit |= hit
                    advice = [LOST_ACTOR for one in hit if one.kind == ACTOR]
                    figures.append(self._hit(replace(row, target=Target(worker)), should, advice))
        if not figures:
            raise InconclusiveError("the service had no replica to hit; set its min_replicas to 1 or more")
        advice = [
            f"all replicas of {name} share one node afterwards: set max_replicas_per_node" for name in self._crowded()
        ]
        return with_advice(self._describe(figures) + coverage.summary, *advice)

    def _nodes_of_replicas(self) -> dict[str, Counter[str]]:
        found: dict[str, Counter[str]] = defaultdict(Counter)
        for node in members(self._context):
            for name in replicas_on(node):
                found[name][node.name] += 1
        return found

    def _crowded(self) -> list[str]:
        """The deployments whose replicas a fault has driven onto one node. Serve does not spread them again."""
        found = self._nodes_of_replicas()
        return sorted(name for name in self._spread if len(found[name]) == 1 < found[name].total())

    def _restore(self) -> None:
        """Deploy again if an earlier row, or a restart, has ended or broken the service."""
        await_cluster(self._context)
        if not self._await_replicas(0.0 if self._has_failed else scaled(REPLICAS_SECONDS)) or (
            self._has_failed and self._first_answer_problem()
        ):
            self._deploy()
        self._has_failed = False

    @cached_property
    def _baseline(self) -> history.History:
        """The requests of some seconds at the full rate without faults."""
        logger.info(f"{STEP}measuring the service without faults")
        deadline = Deadline(scaled(UPSCALE_SECONDS if self._status.autoscales else WARM_UP_SECONDS))
        while True:
            traffic = Traffic(self._probe, self._proxy_outside_of([]), self._port)
            try:
                time.sleep(scaled(max(BASELINE_SECONDS, BASELINE_REQUESTS / self._probe.rate)))
            finally:
                measured = history.history_of(traffic.end())
            if not overload_in(measured, self._probe.rate) or deadline.passed():
                return measured

    def _check_baseline(self, should: Sequence[Promise]) -> None:
        if overload := overload_in(self._baseline, self._probe.rate):
            raise InconclusiveError(overload)
        judgement = judge(self._baseline)
        for broken in (
            *judgement.broken,
            *(b for one in should for b in one.broken(self._baseline, judgement.figures)),
        ):
            advice = "ask only for what holds without faults: change expect=, rate= or the promises"
            raise InconclusiveError(with_advice(f"without any fault, {broken.message}", advice))

    def _placement(self) -> Placement:
        if self._status.autoscales:  # it may have scaled to zero
            self._first_answer_problem()
        gcs = watch_gcs(self._context, all_jobs=True)
        try:
            return PlacementHistory.of(gcs.await_events(), {}, names_by_address(self._context)).latest
        finally:
            gcs.end()

    def _describe(self, figures: Sequence[WorkFigures]) -> str:
        how = "answered correctly" if self._probe.expect else f"got status {self._probe.status}"
        counts = " and ".join(f"{one.answered} of {one.asked}" for one in figures)
        return f"{counts} requests {how}, longest gap {max(one.stall for one in figures):.1f} s"

    def _hit(self, row: Row, should: Sequence[Promise], advice: Sequence[str] = ()) -> WorkFigures:
        context = self._context
        self._await_replicas(0.0)  # for a current status
        row = replace(row, target=row.target.resolved(context.lab.nodes))
        targets = row.target.nodes(context.lab.nodes)
        advice = [*self._status.advice(self._most_replicas_on(targets)), *advice]
        address = self._proxy_outside_of(targets)
        logger.info(f"{STEP}sending requests, with the fault on {row.target}")
        limits = [scaled(one.replicas) for one in should if one.replicas is not None]
        work = Work(context)

        def await_recovery() -> None:
            work.record(self._replicas_event(max([scaled(REPLICAS_SECONDS), *limits])))
            if self._progress.is_running:
                time.sleep(scaled(AFTER_SECONDS))
            work.record(Event(time.monotonic(), "driver ended", "head", {"said": self._description()}))

        try:
            judgement = work.live_through(
                lambda: Traffic(self._probe, address, self._port),
                should,
                lambda: work.disturb(row, *should),
                await_recovery,
            )
        finally:
            self._record_output()
        (figures,) = judgement.figures
        self._has_failed = bool(judgement.broken)
        advice = advice or [LOST_REQUESTS] * bool(figures.lost)
        own_stall = context.pulse.usable_seconds(figures.stalled, figures.stall)
        if judgement.broken and any(one.stall is not None and own_stall > scaled(one.stall) for one in should):
            raise WrongResultError(with_advice(judgement.report(), *advice))  # a busy machine does not explain it
        judgement.prove(*advice)
        return figures

    def _deploy(self) -> None:
        self.shut_down()
        await_cluster(self._context)
        logger.info(f"{STEP}deploying the service")
        config = json.dumps(self._service.config_for(self._stage.uri, self._stage.environment), default=str)
        self._driver = self._stage.launch(
            f"python -m {SERVE_DRIVER.stem} {self._service.program}", [SERVE_DRIVER], {"SAGE_SERVE_CONFIG": config}
        )
        self._progress = Progress(is_running=True, output="", errors="")
        gcs = watch_gcs(self._context, all_jobs=True)
        try:
            if not self._await_replicas(self._timeout, gcs):
                is_late = self._progress.is_running and not self._status.has_failed and not self._status.messages
                how = f" within {self._timeout:g} s" if is_late else ""
                raise (AssertionError if is_late else ApplicationError)(
                    f"the application {self._service.name} did not start{how}, without any fault: "
                    + self._description(Conditions.NO_FAULT)
                )
            if problem := self._first_answer_problem():
                message = f"without any fault, {self._service.name} answered '{self._probe.call}' with {problem}"
                raise ApplicationError(
                    with_advice(message, "check the request in ask= and body=, and its answer in expect=")
                )
        finally:
            gcs.end()
            self._record_output()
        self._spread = {name for name, nodes in self._nodes_of_replicas().items() if len(nodes) > 1}

    def _first_answer_problem(self) -> str:
        """Proxies learn of routes a moment after the application runs."""
        send = partial(self._probe.send, self._proxy_outside_of([]), self._port)
        deadline, pause = Deadline(scaled(FIRST_ANSWER_SECONDS)), scaled(POLL_SECONDS / 4)
        end, details = poll(send, deadline, lambda reply: reply[0] == history.End.ANSWERED, every=pause)
        problem = ""
        if end != history.End.ANSWERED:
            problem = f"{details['error']} {details['said']}, should be status {self._probe.status}"
        elif details["answer"] != self._probe.expect:
            where = f" in the field {self._probe.field}" if self._probe.field else ""
            problem = f"{details['answer']}, should have '{self._probe.expect}'{where}"
        return problem

    def _await_replicas(self, seconds: float, gcs: GcsWatch | None = None) -> bool:
        """Whether all replicas run in time, by Serve's status and by the nodes: Serve notices a loss only later."""
        deadline = Deadline(seconds)
        while self._driver:
            processes = sum(len(replicas_on(node)) for node in members(self._context))
            self._progress = self._driver.watch()
            status = self._status
            if self._progress.is_running and status.is_complete and processes >= status.replicas:
                return True
            if not self._progress.is_running or status.has_failed or deadline.passed():
                break
            if gcs and (shortage := lasting_shortage(gcs.events(), is_service=True)):
                raise InconclusiveError(f"the application {self._service.name} does not fit this lab: {shortage}")
            self._driver.watch(scaled(2 * POLL_SECONDS), len(self._progress.output))
        return False

    def _replicas_event(self, seconds: float) -> Event:
        if not self._await_replicas(seconds):
            return Event(time.monotonic(), history.REPLICAS_MISSING, "", {})
        changed = by_this_clock(self._context.lab, "head", self._progress.output)[-1].at
        return Event(changed, history.REPLICAS_RETURNED, "", {})

    @property
    def _status(self) -> ServeStatus:
        events = of_text(self._progress.output).events
        return ServeStatus(events[-1].details["status"] if events else {})

    @property
    def _port(self) -> int:
        events = of_text(self._progress.output).events
        return int((events and events[-1].details.get("port")) or self._service.port)

    def _description(self, conditions: Conditions = Conditions.FAULT) -> str:
        """The status, the end of the reason for it, and advice."""
        reason = self._status.messages if self._progress.is_running else self._progress.errors
        status = str(self._status) if self._progress.is_running else "Serve has ended"
        return with_advice(
            "\n".join([status, *reason.strip().splitlines()[-MESSAGE_LINES:]]), *advice_for(reason, conditions)
        )

    def _most_replicas_on(self, nodes: Sequence[str]) -> Counter[str]:
        """The most replicas on one of these nodes, for each deployment that has none elsewhere."""
        found = self._nodes_of_replicas()
        return Counter({name: max(places.values()) for name, places in found.items() if places.keys() <= set(nodes)})

    def _proxy_outside_of(self, targets: Sequence[str]) -> str:
        """The address of a proxy that the faults spare, as a load balancer would choose; the head's if they hit all."""
        head, *_ = nodes = members(self._context)
        spared = [node for node in nodes if node.name not in targets]
        if head in spared or not spared:
            return head.cluster_address
        for node in spared:
            if any(title.startswith(("ProxyActor", "HAProxyManager")) for title in titles_on(node)):
                return node.cluster_address
        raise InconclusiveError(
            f"no node outside of {', '.join(targets)} has a proxy to send requests to; "
            "set proxy_location to EveryNode, and have a replica on a worker, as with head.num_cpus=0"
        )

    def _record_output(self) -> None:
        output = without_successful_requests(self._progress.errors)
        self._context.timeline.record_output(f"service {self._service.name}", output)
