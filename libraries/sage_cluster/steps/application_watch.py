"""Waits until Serve's applications have the replicas that they had."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping

from sage_cli.waiting import Deadline
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.declared_work.serve_applications import list_applications
from sage_cluster.on_node.protocol import ServeApplication, ServeApplicationList, ServeQuerySpec
from sage_cluster.provisioning.release_record import ReplicaCounts

POLL_SECONDS = 0.5
STARTING_STATES = ("NOT_STARTED", "DEPLOYING")


class WorkNotBackError(NodeError):
    """A Serve application did not get its replicas back during a rolling restart."""


def is_answering(application: ServeApplication) -> bool:
    """Return whether each deployment that should have replicas has at least one."""
    deployments = application["deployments"]
    has_replicas = all(each["replicas"] or not each["target"] for each in deployments)
    return bool(deployments) and has_replicas and application["state"] != "DELETING"


def is_complete(application: ServeApplication) -> bool:
    deployments = application["deployments"]
    return application["state"] == "RUNNING" and all(len(each["replicas"]) >= each["target"] for each in deployments)


class ApplicationWatch:
    """Remembers the replicas of the applications that answer, and waits for them.

    Methods raise NodeError or SshError if the head is down.
    """

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self.replicas: ReplicaCounts = {}
        self.may_give_up_early = True
        """False while Serve's messages may still be those of a version that has been withdrawn."""

    def query(self) -> ServeApplicationList:
        """Return all applications. Raises NodeError too if Serve does not answer."""
        if problem := (answer := self._ask()).get("problem"):
            raise NodeError(
                f"Serve did not list its applications: {problem}",
                where=get_head_node(self._context.config.load()).name,
                fix="try again when it does; --no-check restarts the workers without waiting for the applications",
            )
        return answer

    def remember(self, applications: Collection[ServeApplication]) -> None:
        """Raise the numbers of replicas to wait for to those that these applications have now."""
        for application in filter(is_answering, applications):
            had = self.replicas.get(application["name"], {})
            self.replicas[application["name"]] = {
                each["name"]: max(len(each["replicas"]), had.get(each["name"], 0))
                for each in application["deployments"]
            }

    def wait(self, *, updating: Collection[str] = (), optional: Collection[str] = ()) -> list[ServeApplication]:
        """Wait until every application has its replicas, and those in ``updating`` are wholly of their new version.

        The applications in ``optional`` are given time to become complete, but may miss the deadline. That deadline is
        ``work.timeout`` after the last progress. Returns the applications. Raises WorkNotBackError.
        """
        timeout = self._context.config.load().work.timeout
        deadline, shown, first_ids, most_new = Deadline(timeout), "", None, 0
        while True:
            answer = self._ask()
            applications = answer["applications"]
            if "problem" in answer:
                is_needed = bool(self.replicas)
                pending = [("Serve", "an answer", answer["problem"])] if is_needed else []
            else:
                pending = self._list_pending(applications, updating, optional)
                ids = {one for app in applications for each in app["deployments"] for one in each["replicas"]}
                first_ids = ids if first_ids is None else first_ids
                if len(ids - first_ids) > most_new:  # replicas that keep dying and starting are no progress
                    deadline, most_new = Deadline(timeout), len(ids - first_ids)
            hopes = [] if deadline.has_expired() else _list_incomplete(applications, optional)
            if not (waits := pending or hopes):
                if shown:
                    self._context.report("work", "running")
                return applications
            name, need, message = waits[0]
            if pending and deadline.has_expired():
                raise _make_error(name, f"waited {timeout:g} s (work.timeout) for {need}", message, timed_out=True)
            if shown != (text := f"waiting for {name}: {need}"):
                self._context.report("work", shown := text)
            self._context.coordinator.check_lease_held()
            time.sleep(POLL_SECONDS)

    def _list_pending(
        self, applications: Collection[ServeApplication], updating: Collection[str], optional: Collection[str]
    ) -> list[tuple[str, str, str]]:
        """Return each application that is not back, with what it lacks and Serve's message."""
        pending = []
        for application in applications:
            name, state, message = f"application {application['name']}", application["state"], application["message"]
            is_updating = application["name"] in updating
            # Once Ray 2.55 has given up, it refuses requests although old replicas run. So do not wait for that.
            is_failing = any(each["is_failing"] and each["replicas"] for each in application["deployments"])
            if is_updating and (state == "DEPLOY_FAILED" or (is_failing and self.may_give_up_early)):
                raise _make_error(name, "Serve could not start its new version", message)
            if state == "DELETING":
                continue
            if shortfall := _describe_shortfall(application, self.replicas.get(application["name"], {})):
                pending.append((name, shortfall, message))
            elif is_updating and application["name"] not in optional and state != "RUNNING":
                pending.append((name, "its new version", message))
        return pending

    def _ask(self) -> ServeApplicationList:
        config = self._context.config.load()
        head = get_head_node(config)
        spec: ServeQuerySpec = {**head.spec, "env": {}, "expects_serve": bool(self.replicas)}
        return self._context.nodes.call(head, list_applications, spec, 4 * config.cluster.answer_timeout)


def _describe_shortfall(application: ServeApplication, had: Mapping[str, int]) -> str:
    needs = (  # the autoscaler, or a new version, may want fewer
        (each["name"], len(each["replicas"]), min(had.get(each["name"], 0), each["target"]))
        for each in application["deployments"]
    )
    return ", ".join(f"replicas of {name} ({count} of {needed})" for name, count, needed in needs if count < needed)


def _list_incomplete(applications: Collection[ServeApplication], names: Collection[str]) -> list[tuple[str, str, str]]:
    return [
        (f"application {each['name']}", "its replicas to start", each["message"])
        for each in applications
        if each["name"] in names and each["state"] != "DEPLOY_FAILED" and not is_complete(each)
    ]


def _make_error(name: str, problem: str, message: str, *, timed_out: bool = False) -> WorkNotBackError:
    return WorkNotBackError(
        f"{problem}: {message or 'Serve gives no reason'}",
        where=name,
        timed_out=timed_out,
        fix="correct the changed setting or release ('sage-cluster deploy --rollback'), and repeat the command; "
        "with --no-check it waits only for the replicas that run then",
    )
