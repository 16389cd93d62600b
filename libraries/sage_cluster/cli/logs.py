"""`sage-cluster logs`: print or follow Ray's logs on some or all nodes."""

from __future__ import annotations

import sys
import threading
from typing import TYPE_CHECKING

import click

from sage_cluster.cli.call import CliInvocation, complete_node_name, query_cluster
from sage_cluster.errors import SageError

if TYPE_CHECKING:
    from sage_cluster.cluster_manager import ClusterManager
    from sage_cluster.nodes.spec import RayNode

DEFAULT_LOG_BY_ROLE = {"head": "gcs_server.out", "worker": "raylet.out"}


@click.command()
@click.argument("nodes", nargs=-1, metavar="[NODE]...", shell_complete=complete_node_name)
@click.option("--log", help="Name of the log file.  [default: gcs_server.out on the head, raylet.out on a worker]")
@click.option("--lines", "-n", type=click.IntRange(min=1), default=100, show_default=True, help="Lines per node.")
@click.option("--grep", metavar="TEXT", default="", help="Show only lines that contain TEXT.")
@click.option("--follow", "-f", is_flag=True, help="Follow the logs as they grow.")
@click.option("--previous", "-p", is_flag=True, help="Show the last run of Ray that has ended, as after a repair.")
@click.pass_obj
def logs(
    call: CliInvocation, nodes: tuple[str, ...], log: str | None, lines: int, grep: str, follow: bool, previous: bool
) -> None:
    """Show the last lines of a Ray log on all nodes, or on those named.

    \b
    Examples:
      sage-cluster logs worker-1
      sage-cluster logs worker-1 --previous
      sage-cluster logs --follow --grep ERROR
      sage-cluster logs head --log dashboard.log
    """
    if follow and previous:
        raise click.UsageError("--previous shows a run that has ended, so it cannot be followed; leave out --follow")
    selected_nodes = [call.get_node(name) for name in nodes] or list(call.get_nodes().values())
    node_name_width = max(len(node.name) for node in selected_nodes) if len(selected_nodes) > 1 else 0
    readers = [
        _LogReader(node, log or DEFAULT_LOG_BY_ROLE[node.role], grep, node_name_width) for node in selected_nodes
    ]

    def read_logs(manager: ClusterManager) -> None:
        if follow:
            from sage_cluster.waiting import join_threads

            threads = [
                threading.Thread(target=reader.follow_log, args=(manager, lines), daemon=True) for reader in readers
            ]
            for thread in threads:
                thread.start()
            join_threads(threads)
        else:
            from sage_cluster.ssh.pool import map_in_parallel

            max_connections = manager.config.load().ssh.max_connections
            for reader, last_lines in map_in_parallel(
                readers, lambda reader: reader.read_last_lines(manager, lines, previous=previous), max_connections
            ):
                if isinstance(last_lines, SageError):  # if a node has failed, the other nodes' logs still matter
                    reader.report_failure(last_lines)
                else:
                    reader.print_complete_lines(f"{last_lines}\n")
        if any(reader.has_failed for reader in readers):
            sys.exit(1)

    query_cluster(call, read_logs, [node.name for node in selected_nodes])


class _LogReader:
    """Reads one log of one node, and prints it line by line."""

    def __init__(self, node: RayNode, log_name: str, search_text: str, node_name_width: int) -> None:
        self._node = node
        self._log_name = log_name
        self._search_text = search_text
        self._prefix = f"{node.name:{node_name_width}}  " if node_name_width else ""
        self._partial_line = ""
        self.has_failed = False

    def print_complete_lines(self, text: str) -> None:
        """Print the complete lines in ``text``, and keep an incomplete last line for the next call.

        The lines are printed in a single write, so that they do not interleave with other threads' output.
        """
        *lines, self._partial_line = (self._partial_line + text).split("\n")
        if matching_lines := [f"{self._prefix}{line}" for line in lines if self._search_text in line]:
            click.echo("\n".join(matching_lines))

    def read_last_lines(self, manager: ClusterManager, line_count: int, *, previous: bool) -> str:
        if self._node.role == "head":
            return manager.head.log(self._log_name, line_count, self._search_text, previous=previous)
        return manager.workers.log(self._node.name, self._log_name, line_count, self._search_text, previous=previous)

    def follow_log(self, manager: ClusterManager, line_count: int) -> None:
        """Print the end of the log, then keep printing new lines.

        If reading fails, the error is printed instead of raised, so that the other nodes' logs can still be followed.
        """
        try:
            if self._node.role == "head":
                manager.head.follow_log(
                    self._log_name, self.print_complete_lines, lines=line_count, containing=self._search_text
                )
            else:
                manager.workers.follow_log(
                    self._node.name,
                    self._log_name,
                    self.print_complete_lines,
                    lines=line_count,
                    containing=self._search_text,
                )
        except SageError as error:
            self.report_failure(error)

    def report_failure(self, error: SageError) -> None:
        self.has_failed = True
        click.echo(str(error), err=True)
