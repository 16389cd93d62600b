"""The head: its Ray (GCS, raylet, dashboard), started, stopped, watched and read."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from sage_cli.deprecation import former_arguments, formerly_positional
from sage_cluster import compat
from sage_cluster.config.exposure import open_ports_warning
from sage_cluster.config_manager import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.coordinator import shared_context
from sage_cluster.errors import NodeError, RayStartError, SshError
from sage_cluster.model import NodeResult, NodeStatus, OperationResult
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.parallel import on_all, start_with_retry
from sage_cluster.nodes.spec import RayNode, head_node, peers_of
from sage_cluster.nodes.status import head_status, probe_or_error
from sage_cluster.on_node.authentication import WITHOUT_TOKEN
from sage_cluster.on_node.protocol import Dashboard, HeadStarted, Stopped
from sage_cluster.options import check_options
from sage_cluster.state.auth_token import read


@former_arguments(compat.part_arguments)
class HeadManager:
    """Manages the head that the configuration names. Managers that share a ``context`` are parts of one."""

    def __init__(self, config_manager: ConfigManager | None = None, *, context: ClusterContext | None = None) -> None:
        self._context = context or shared_context(config_manager)
        self._config = self._context.config
        self._nodes = RayNodes(self._context.pool, self._context.operations.coordination)

    @formerly_positional("wait")
    def start(self, *, wait: float = 0.0, fence: bool = False, recover: bool = False) -> OperationResult:
        """Start the head unless it runs, with its dashboard, and return when Ray calls it ALIVE.

        When only the dashboard does not answer, that is the result's error, and the head itself has succeeded.
        With ``fence`` what runs there is ended first. A new head knows no worker; one that is to ``recover`` goes on
        with the workers of the head that died, where ``recovery.keep_workers`` kept what is needed for it.
        ``wait``: seconds to wait for another operation to end. Raises ClusterBusyError, ConfigError.
        """
        check_options(wait=wait, fence=fence, recover=recover)
        return self._operate("start head", wait, lambda: self._start(fence, recover), "starting", "running")

    def start_in_stages(self, *, on_stage: Callable[[str], None], fence: bool = False) -> OperationResult:
        """As `start`, and call ``on_stage`` from another thread with each stage that the head announces."""
        return self._operate("start head", 0.0, lambda: self._start(fence, on_stage=on_stage), "starting", "running")

    @formerly_positional("force", "wait")
    def stop(self, *, force: bool = False, wait: float = 0.0) -> OperationResult:
        """Stop the head and verify that no process is left; ``force`` sends SIGKILL at once."""
        check_options(wait=wait, force=force)
        return self._operate("stop head", wait, lambda: self._stop(force), "stopping", "stopped")

    @formerly_positional("wait")
    def restart(self, *, wait: float = 0.0) -> OperationResult:
        """Stop the head, then start it: a new session, which the workers have to join.

        One that could not start again, by the checks of a start, is not stopped.
        """
        check_options(wait=wait)

        def restart() -> Mapping[str, object]:
            self.check_restart()
            self._end(force=False)  # it stays wanted: where it does not start again, the supervisor goes on
            return self._start()

        return self._operate("restart head", wait, restart, "restarting", "running")

    def check_restart(self) -> None:
        """Raise NodeError unless the head could be stopped and started now, by the checks of a start."""
        config = self._config.load()
        try:
            self._nodes.fetch_token(head_node(config))
            self._nodes.plan_start(head_node(config), fence=True, peers=peers_of(config))
        except (NodeError, SshError) as error:
            raise NodeError(f"{error}\nnothing was stopped") from error

    def status(self) -> NodeStatus:
        """The head's state, from its own view and from Ray's. Raises ConfigError."""
        head = head_node(self._config.load())
        return head_status(head, probe_or_error(self._nodes, head))

    def dashboard(self) -> Dashboard:
        """Ask the dashboard over HTTP: its ``url``, ``ray_version`` and ``session``. Raises NodeError, SshError."""
        head = head_node(self._config.load())
        if not head.spec["dashboard"]:
            raise NodeError(
                "the dashboard is turned off", where=head.name, fix="set head.dashboard to true, then restart"
            )
        status = self.status()
        if not status.address:
            raise NodeError(
                f"the head is {status.state}, so there is no dashboard", where=head.name, fix="start the head"
            )
        return _checked(head, self._nodes.dashboard(head, address=status.address))

    def client_environ(self) -> dict[str, str]:
        """The environment variables by which Ray's programs on the head, `ray job submit` or a driver, find the token.

        Where there is none (see ``cluster.auth_token_path``) they turn it off, as Ray's programs want one by default
        since 2.61. Raises NodeError when the head was stopped, or never ran.
        """
        config = self._config.load()
        if not config.cluster.auth_token_path:
            return dict(WITHOUT_TOKEN)
        return self._nodes.client_environ(head_node(config))

    def tunnel(self, port: int = 0, answer: Callable[[bytes], bytes] = lambda _: b"") -> AbstractContextManager[int]:
        """A local port that leads to the dashboard over SSH, for a `with`; see `tunnel`. Raises NodeError, SshError."""
        from sage_cluster.ssh.tunnel import tunnel  # noqa: PLC0415 - few commands need one

        url, head = urlsplit(self.dashboard()["url"]), head_node(self._config.load())
        return tunnel(self._context.pool, head.target, (str(url.hostname), head.spec["dashboard_port"]), port, answer)

    def token(self) -> str:
        """The cluster's authentication token, fetched from the head if its file is missing; empty without one."""
        head = head_node(self._config.load())
        self._nodes.fetch_token(head)
        return read(Path(head.auth_token_path)) if head.auth_token_path else ""

    def log(self, name: str = "gcs_server.out", lines: int = 100, containing: str = "") -> str:
        """The last lines of a log of the head's newest session, or of those ``containing`` a text.

        Raises NodeError, naming the logs there are.
        """
        return self._nodes.read_log(head_node(self._config.load()), name, lines, containing)["text"].removesuffix("\n")

    def follow_log(
        self,
        name: str,
        on_output: Callable[[str], None],
        seconds: float = 24 * 3600.0,
        *,
        lines: int = 0,
        containing: str = "",
    ) -> None:
        """Pass on the last ``lines`` of a log of the head, as `log`, then the log as it grows, for ``seconds``."""
        self._nodes.follow_log(head_node(self._config.load()), name, on_output, seconds, lines, containing)

    def _operate(
        self, operation: str, wait: float, work: Callable[[], Mapping[str, object]], doing: str, done: str
    ) -> OperationResult:
        head = head_node(self._config.load())

        def operate() -> list[NodeResult | OperationResult]:
            (result,) = on_all(self._context, [head], lambda _: work(), doing=doing, done=done)
            return [result, OperationResult(operation, error=str(result.details.get("problem", "")))]

        return self._context.operations.run(operation, operate, wait=wait)

    def _start(
        self, fence: bool = False, recover: bool = False, on_stage: Callable[[str], None] | None = None
    ) -> dict[str, object]:
        config = self._config.load()
        head = head_node(config)
        self._nodes.fetch_token(head)
        answer = self._start_ray(head, fence, recover and config.recovery.keep_workers, peers_of(config), on_stage)
        if answer["node_id"] not in {row["node_id"] for row in answer["nodes"] if row["state"] == "ALIVE"}:
            raise NodeError("the head started, but Ray does not call it ALIVE", where=head.name)
        details = {key: value for key, value in answer.items() if key not in {"nodes", "dashboard"}}
        if answer.get("has_token") is False:
            details["warnings"] = [*answer.get("warnings", ()), open_ports_warning(config, self._config.path)]
        if answer["dashboard"]:
            try:
                details["dashboard"] = _checked(head, answer["dashboard"])["url"]
            except NodeError as error:
                details["problem"] = str(error)
        self._context.membership.want([head.name])
        return details

    def _start_ray(
        self,
        head: RayNode,
        fence: bool,
        recover: bool,
        peers: Sequence[str],
        on_stage: Callable[[str], None] | None = None,
    ) -> HeadStarted:
        start = partial(self._nodes.start_head, head, fence=fence, recover=recover, peers=peers, on_stage=on_stage)
        try:
            return start_with_retry(self._context, head, lambda seconds: start(timeout=seconds))
        except RayStartError as error:
            if not recover:
                raise
            # The tables of the dead GCS may be what breaks this one: better a head without its workers than none.
            self._context.journal.record("storage given up", node=head.name, error=str(error))
            return self._start_ray(head, fence, False, peers)

    def _stop(self, force: bool) -> Stopped:
        head = head_node(self._config.load())
        self._context.membership.unwant([head.name])
        return self._end(force)

    def _end(self, force: bool) -> Stopped:
        config = self._config.load()
        head = head_node(config)
        return self._nodes.stop(head, grace=0.0 if force else config.cluster.stop_timeout)


def _checked(head: RayNode, dashboard: Dashboard) -> Dashboard:
    """The dashboard's answer. Raises NodeError when it is a problem."""
    if "problem" in dashboard:
        raise NodeError(
            f"the dashboard at {dashboard['url']} does not answer: {dashboard['problem']}",
            where=head.name,
            fix="check dashboard.log: sage-cluster logs head --log dashboard.log",
        )
    return dashboard
