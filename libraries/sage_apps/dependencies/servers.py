"""Start the servers that an application depends on, and determine which of them a fault targets."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import timedelta

from robot.api import logger

from sage_apps.dependencies.connections import ByteCountsByClient, has_traffic
from sage_apps.dependencies.definition import Dependency
from sage_apps.dependencies.server import PASSWORD_VARIABLE, DependencyServer
from sage_harness.context import Context
from sage_harness.vocabulary.choices import format_suggestion
from sage_harness.vocabulary.spare import need_spare
from sage_harness.vocabulary.target import Target
from sage_lab.faults import FaultKind, Place, active, kind_of
from sage_results.recording.advice import append_advice
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.verdict import InconclusiveError


class DependencyServers(dict[str, DependencyServer]):
    """The running servers that applications depend on, by name."""

    def __init__(self, context: Context) -> None:
        super().__init__()
        self._context = context

    def start(self, dependency: Dependency, node: str, timeout: timedelta) -> None:
        """Start a dependency server, such as a database, that runs until the current test or suite ends.

        Raises ValueError if the node belongs to the cluster or the server is already running. Errors from
        `DependencyServer.create` are propagated.
        """
        need_spare(self._context.lab, [node])
        machine = self._context.lab.node(node)
        if machine.role != "spare":
            raise ValueError(f"{node} belongs to the cluster; run the dependency on a spare, such as new-worker")
        if dependency.name in self:
            raise ValueError(f"the dependency {dependency.name} runs already; start it once, or use another name")
        logger.info(f"{KEYWORD_PROGRESS_PREFIX}starting {dependency.name}")
        server = DependencyServer(self._context.lab, machine, dependency, timeout.total_seconds())
        self._context.allow_disk_growth()
        self._context.cleanups.add(server.remove)
        server.create()
        self[dependency.name] = server
        self._context.cleanups.add(lambda: self.pop(dependency.name))

    def get_environ(self, *, hides_password: bool = False) -> dict[str, str]:
        """Return the addresses of all dependencies as environment variables.

        With ``hides_password``, they name the password as an application names a secret.
        """
        placeholder = f"{{{{env.{PASSWORD_VARIABLE}}}}}" if hides_password else ""
        variables_per_server = (
            server.dependency.build_env_vars(
                server.node.cluster_address, server.password and (placeholder or server.password)
            )
            for server in self.values()
        )
        return {name: value for variables in variables_per_server for name, value in variables.items()}

    def find_targeted(self, target: Target) -> list[DependencyServer]:
        """Return the dependency servers that ``target`` names, or that run on a node that it names.

        Raises ValueError if the target names an unknown server.
        """
        if unknown_name := next((name for name in target.dependencies if name not in self), ""):
            raise ValueError(
                f"unknown dependency '{unknown_name}'{format_suggestion(unknown_name, self)} Use "
                "'Start Dependency' first"
            )
        return [
            server for name, server in self.items() if name in target.dependencies or server.node.name in target.parts
        ]

    def restore_after_healing(self) -> None:
        """Restart the dependency servers that a fault has killed, as a service manager would.

        A server is not restarted while a fault is still active on its node.
        """
        for server in self.values():
            if not any(server.node.name in fault.targets for fault in active(self._context.lab)):
                server.restart_if_stopped()

    def get_fault_options(self, fault: str, target: Target) -> dict[str, object]:
        """Return the fault options that select the process or port of the targeted server.

        The options are needed because one node can run several servers. Raises ValueError for an unknown server.
        """
        servers = self.find_targeted(target)
        if len(servers) != 1:
            return {}
        if fault == FaultKind.PORT_CUT:
            return {"port": servers[0].dependency.port}
        kind = kind_of(fault)
        takes_name = kind.traits.place is Place.DEPENDENCY and any(option.name == "name" for option in kind.options)
        return {"name": servers[0].dependency.name} if takes_name else {}


def make_traffic_detector(servers: Sequence[DependencyServer]) -> Callable[[], bool]:
    """Return a function that checks for traffic from the cluster to the given servers.

    Each call of that function returns whether there was any traffic since the previous call.
    """
    latest_byte_counts: list[ByteCountsByClient] | None = None

    def has_new_traffic() -> bool:
        nonlocal latest_byte_counts
        previous_byte_counts, latest_byte_counts = (
            latest_byte_counts,
            [server.read_connection_byte_counts() for server in servers],
        )
        return previous_byte_counts is not None and any(map(has_traffic, previous_byte_counts, latest_byte_counts))

    return has_new_traffic


def make_no_dependency_traffic_error(server: DependencyServer) -> InconclusiveError:
    variables = ", ".join(server.dependency.build_env_vars(""))
    advice = f"let it read the address from {variables}, and give it work that needs the dependency"
    return InconclusiveError(append_advice(f"the application was not using {server}, so no fault was injected", advice))
