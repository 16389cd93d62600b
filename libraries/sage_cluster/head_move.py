"""`head move`: another machine becomes the head. It is a cold move: Ray's session ends, declared work is restored."""

from __future__ import annotations

from contextlib import suppress

from sage_cluster.config.workers import Worker
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import FORMER_HEAD, MOVED, PAUSED, SERVICE
from sage_cluster.errors import NodeError, SshError
from sage_cluster.nodes.spec import head_node, worker_nodes
from sage_cluster.on_node.intent import FINISHED
from sage_cluster.steps.restart_check import check_restart
from sage_cluster.steps.worker_steps import WorkerSteps

SEE_STATUS = "see 'sage-cluster status', then try again"


class HeadMove:
    """The steps between the old head and the start of the new one, within an operation.

    The old head's cluster is recorded as stopped and moved. The configuration changes last, so that a move which was
    interrupted can be followed like another operator's.
    """

    def __init__(self, context: ClusterContext, target: Worker) -> None:
        self._context = context
        self._target = target
        self._coordinator = context.coordinator
        self._nodes = context.nodes
        self._config = context.config.load()
        self._old = head_node(self._config)
        self._settings: dict[str, object] = {"host": target.host, **({"user": target.user} if target.user else {})}
        if target.port != self._old.target.port:
            self._settings["ssh_port"] = target.port
        if self._config.head.dashboard_host == self._old.name:
            self._settings["dashboard_host"] = target.host

    @property
    def is_recorded(self) -> bool:
        """Whether the nodes know of this move, and only this configuration does not."""
        return self._coordinator.intent.value(MOVED) == self._target.host

    def check(self) -> None:
        """Raise NodeError unless the new head could start, by the checks of a start. Raises ConfigError too."""
        head = self._config.head.model_copy(update={**self._settings, "bind_host": None})
        new = head_node(self._config.model_copy(update={"head": head}))
        workers = [node for node in worker_nodes(self._config) if node.name != new.name]
        check_restart(self._context, new, workers, "the head was not moved")

    def run(self) -> list[str]:
        """End the old session wherever it can be reached, and configure the new head.

        Returns warnings. Raises NodeError.
        """
        before, old = self._coordinator.intent, self._old
        has_witness = bool(self._coordinator.answering)
        if not self._coordinator.decide({MOVED: self._target.host}, at_once=True) and has_witness:
            self._coordinator.decide({MOVED: ""})
            raise NodeError("no node has recorded the move, so it was not made", where=old.name, fix=SEE_STATUS)
        self._context.membership.unwant_all()
        reachable = [old] if old.name in self._coordinator.answering else []
        stopped = WorkerSteps(self._context).stop([*worker_nodes(self._config), *reachable], force=True)
        is_old_stopped = any(result.success and result.name == old.name for result in stopped)
        self._coordinator.confirm()
        if not self.follow(is_old_stopped=is_old_stopped):
            raise NodeError("another controller has completed this move meanwhile", where=old.name, fix=SEE_STATUS)
        with suppress(NodeError, SshError):  # the start reports it
            self._nodes.stop(head_node(self._context.config.load()), grace=0.0)  # as a former head it may still run
        warnings = [] if is_old_stopped else [f"{old.name} may still run its jobs; it is stopped when it answers again"]
        if before.value(SERVICE):
            warnings.append("the supervisor was installed on the old head: sage-cluster supervisor install --on head")
        return warnings

    def follow(self, *, is_old_stopped: bool = False) -> bool:
        """Configure the new head, in place of a worker of its name. True if this carried the intent over."""
        manager, target, before = self._context.config.file, self._target, self._coordinator.intent
        for worker in worker_nodes(self._config):
            if worker.name == target.host:
                manager.remove_worker_ssh_host(worker.target.host, worker.target.port, name=worker.name)
        config = manager.load()
        head = config.head.model_copy(update={**self._settings, "bind_host": None})
        self._coordinator.follow_head(config.model_copy(update={"head": head}))
        former = f"{FORMER_HEAD}{self._old.name}"
        if is_first := self._coordinator.intent.version(former) < before.version(MOVED):
            kept = {key: before.value(key) for key in before.entries if key.startswith((FINISHED, FORMER_HEAD))}
            kept |= {PAUSED: before.value(PAUSED), former: "" if is_old_stopped else str(self._old.target.port)}
            cleared = dict.fromkeys((MOVED, f"{FORMER_HEAD}{target.host}"), "")
            self._coordinator.decide(kept | cleared, at_once=True)
        data = manager.load_config()
        section = {key: value for key, value in (data.get("head") or {}).items() if key != "bind_host"}
        manager.save_config({**data, "head": section | self._settings})
        self._context.membership.adopt(self._coordinator.intent.wanted, lambda _: True)
        return is_first
