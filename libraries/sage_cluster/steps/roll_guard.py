"""Keeps Serve's applications up during a rolling restart, and moves the declared ones to the deployed release.

A pin is recorded only once its replicas run, so a repair of the head restores a release that is known to work. Until a
roll ends, the record also has the replicas to wait for.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace

from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError
from sage_cluster.model import NodeResult
from sage_cluster.on_node.protocol import ServeApplication, ServeApplicationList
from sage_cluster.provisioning.release_record import Pin, UnfinishedRoll
from sage_cluster.steps.application_pin import ApplicationPinner
from sage_cluster.steps.application_watch import STARTING_STATES, ApplicationWatch, is_answering, is_complete
from sage_cluster.steps.release_mixing import find_mixing


class RollGuard:
    """The applications' part of one rolling restart. Methods raise NodeError or SshError.

    Serve first replaces the declared applications' replicas, while the raylets run on. The new pin is recorded only
    once that has worked, so a repair of the head before then restores the release that is known to run.
    """

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._watch, self._pinner = ApplicationWatch(context), ApplicationPinner(context)
        self._former_pin = self._pin = self._pinner.releases.record.pin
        self._moved: list[str] = []
        self._updating: set[str] = set()
        self._degraded: set[str] = set()
        self._is_blind = self._is_update_pending = False
        self.may_have_replicas = True
        """False while Serve was last seen without any application."""

    @property
    def is_update_pending(self) -> bool:
        """Whether Serve has been told to move the applications, and has not been seen to finish."""
        return self._is_update_pending

    @property
    def has_moved_applications(self) -> bool:
        return bool(self._moved)

    def plan(self, names: Collection[str]) -> list[NodeResult]:
        """Return what a roll of these workers would do to each application, and the warnings about it."""
        answer, release = self._watch.query(), self._pinner.find_release_to_pin(names)
        if errors := find_mixing(self._context, answer, names):
            return [NodeResult(each.where, False, "checking", error=str(each), error_kind=each.kind) for each in errors]
        results = []
        for name, warnings in self._find_warnings(answer, names):
            steps = [f"move it to the release {release.name}"] if release and name in answer["declared"] else []
            if steps or warnings:
                details = {"steps": steps, "warnings": warnings}
                results.append(NodeResult(f"application {name}", True, "checked", details=details))
        return results

    def find_outages(self, names: Collection[str]) -> dict[str, str]:
        """Return a sentence for each application that stops answering while a roll of these workers moves it."""
        if not self._pinner.find_release_to_pin(names):
            return {}
        answer = self._watch.query()
        declared = (each for each in answer["applications"] if each["name"] in answer["declared"])
        return {f"application {each['name']}": outage for each in declared if (outage := _describe_outage(each))}

    def begin(self, names: Collection[str], *, check: bool) -> None:
        """Note the applications' replicas, give the warnings, and tell Serve to move the declared applications.

        Raises MixedReleasesError before any change.
        """
        unfinished = self._pinner.releases.record.roll
        if unfinished and check:  # the applications may be short of replicas because of that attempt
            self._watch.replicas = dict(unfinished.replicas)
            self._watch.may_give_up_early = False
        try:
            answer = self._watch.query()
        except NodeError as error:
            if check:
                raise
            self._is_blind = True
            self._warn(f"the applications are neither waited for nor moved to a release: {error.what}")
            return
        known = set(self._watch.replicas)
        self.may_have_replicas = bool(known or answer["applications"])
        if starting := {app["name"] for app in answer["applications"] if app["state"] in STARTING_STATES} - known:
            answer["applications"] = ApplicationWatch(self._context).wait(optional=starting) or answer["applications"]
        for refusal in find_mixing(self._context, answer, names):
            raise refusal
        self._watch.remember(answer["applications"])
        for _, warnings in self._find_warnings(answer, names):
            for warning in warnings:
                self._warn(warning)
        others = [each for each in answer["applications"] if each["name"] not in known]
        self._degraded = {each["name"] for each in others if is_answering(each) and not is_complete(each)}
        release = self._pinner.find_release_to_pin(names)
        if release:
            self._pin = self._pinner.supply(release) if answer["declared"] else Pin()
        self._save_progress()
        if answer["declared"] and (release or (unfinished and unfinished.pin != self._pin)):
            self._context.report("work", f"moving to the release {self._pin.release.name or 'of the nodes'}")
            self._is_update_pending, self._moved = True, answer["declared"]
            failed_before = {each["name"] for each in others if each["state"] == "DEPLOY_FAILED"}
            self._updating = (self._watch.replicas.keys() - failed_before).intersection(self._pinner.apply(self._pin))
        else:
            self._pinner.save(self._pin)

    def wait(self, *, has_added_workers: bool = False) -> None:
        """Return when the next worker may be stopped. Raises WorkNotBackError.

        An application that was short of replicas gets time to use workers that were down, and to be updated.
        """
        if self._is_blind:
            return
        optional = self._degraded if has_added_workers else self._degraded & self._updating
        applications = self._watch.wait(updating=self._updating, optional=optional)
        self._watch.remember(applications)
        self.may_have_replicas |= bool(applications)
        if self._is_update_pending:
            self._is_update_pending, self._updating = False, set()
            self._pinner.save(self._pin)
        self._save_progress()

    def wait_for_replicas(self) -> None:
        """Wait for the applications' replicas alone, of whichever version. Raises WorkNotBackError."""
        self._watch.wait()

    def put_back(self) -> None:
        """Return the declared applications to their former release, and wait for that. Raises WorkNotBackError."""
        if self._moved:
            self._pinner.save(self._former_pin)
            self._watch.may_give_up_early = False
            self._context.report("work", "moving back")
            moved = self._pinner.apply(self._former_pin)
            self._watch.wait(updating=self._watch.replicas.keys() & moved, optional=self._degraded)

    def finish(self) -> list[NodeResult]:
        """Forget the roll, and return a result for each application that answers from the new release."""
        self._pinner.releases.update(lambda record: replace(record, roll=None))
        details = {"release": self._pin.release.name}
        names = [name for name in self._moved if name in self._watch.replicas and name not in self._degraded]
        return [NodeResult(f"application {name}", True, "running", details=details) for name in names]

    def _save_progress(self) -> None:
        roll = UnfinishedRoll(self._pin, dict(self._watch.replicas))
        if (roll.replicas or roll.pin != self._former_pin) and roll != self._pinner.releases.record.roll:
            self._pinner.releases.update(lambda record: replace(record, roll=roll))
        if roll.replicas:
            self._context.coordinator.publish_shared_config()  # another controller may repair, or repeat the command

    def _find_warnings(self, answer: ServeApplicationList, names: Collection[str]) -> Iterator[tuple[str, list[str]]]:
        record = self._pinner.releases.record
        protected = record.roll.replicas if record.roll else {}
        is_moving = bool(self._pinner.find_release_to_pin(names))
        for application in answer["applications"]:
            name, state, warnings = application["name"], application["state"], []
            if name not in protected and not is_answering(application):
                warnings.append(f"the application {name} is {state} already, so the roll does not wait for it")
            elif name not in protected and not is_complete(application):
                warnings.append(f"the application {name} is short of replicas; the roll keeps those that it has")
            if is_moving and name in answer["declared"]:
                warnings += _describe_limits_of_move(application)
            yield name, warnings

    def _warn(self, warning: str) -> None:
        """Show a warning now, before anything stops, and again with the result."""
        self._context.report("cluster", f"warning: {warning}")
        self._context.operations.warn("work", warning)


def _describe_limits_of_move(application: ServeApplication) -> Iterator[str]:
    """Yield what Serve cannot guarantee when it moves a declared application to another release."""
    name, deployments = application["name"], application["deployments"]
    if outage := _describe_outage(application):
        yield outage
    if idle := [each["name"] for each in deployments if not each["target"]]:
        yield (
            f"the application {name} has scaled {', '.join(idle)} to zero, so the roll cannot see whether the new "
            "release starts there; send it a request afterwards"
        )


def _describe_outage(application: ServeApplication) -> str:
    """Return a sentence on the deployments with a single replica, on whichever node, or "" if there are none."""
    name, deployments = application["name"], application["deployments"]
    single = ", ".join(f"{name}/{each['name']}" for each in deployments if len(each["replicas"]) == 1)
    return single and f"the move to another release ends the only replica of {single} before its successor runs"
