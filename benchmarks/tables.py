"""The results as tables, for a console or as Markdown for the documentation."""

from __future__ import annotations

from statistics import median
from typing import Any

from rich import box
from rich.console import Console
from rich.table import Table

from benchmarks import peers, power_on
from benchmarks.fanout import NAMES
from benchmarks.samples import Sample, shown_ratio, shown_seconds, valid
from benchmarks.start import FLOOR, MANAGER, TODAY
from benchmarks.status import BARE_PYTHON, BARE_TRUE, FIRST, NEXT
from benchmarks.targets import targets


def print_tables(results: dict[str, Any], console: Console, *, markdown: bool = False) -> None:
    """Print one table for each measurement that the results hold, and the errors of those that failed."""
    for make in (
        _start,
        _status,
        _fanout,
        _lab,
        _power_on,
        peers.ray_up,
        peers.deployments,
        peers.scale,
        peers.command_starts,
        targets,
    ):
        table = make(results["measurements"])
        if table.row_count:
            table.box = box.MARKDOWN if markdown else box.SIMPLE_HEAD
            console.print(table)
    for name, measured in results["measurements"].items():
        if measured.get("error"):
            console.print(f"{name}: {measured['error']}", markup=False)


def _start(measurements: dict[str, Any]) -> Table:
    title = "start until a task has run on every node: median seconds (all values)"
    table = _table(
        title,
        "workers",
        "manager",
        "floor",
        "manager / floor",
        "today",
        "today / manager",
        "lab CPU-s, manager / floor",
    )
    for measured in _of_kind(measurements, "start"):
        samples = _samples(measured)
        cpu = " / ".join(_median([s.lab_cpu for s in valid(samples, way)], 0) for way in (MANAGER, FLOOR))
        table.add_row(
            str(measured["workers"]),
            *(shown_seconds(samples, way) for way in (MANAGER, FLOOR)),
            shown_ratio(samples, MANAGER, FLOOR),
            shown_seconds(samples, TODAY),
            shown_ratio(samples, TODAY, MANAGER),
            cpu,
        )
    return table


def _status(measurements: dict[str, Any]) -> Table:
    columns = ("workers", "what", "valid calls", "median s", "min s", "max s", "client CPU-s")
    table = _table("status of a running cluster", *columns)
    for measured in _of_kind(measurements, "status"):
        samples = _samples(measured)
        names = {BARE_TRUE: "only `true` on each node", BARE_PYTHON: "only a Python start on each node"}
        for way in (FIRST, NEXT, BARE_PYTHON, BARE_TRUE):
            values = [sample.seconds for sample in valid(samples, way)]
            if values:
                spread = (f"{value:.3f}" for value in (median(values), min(values), max(values)))
                cpu = _median([s.client_cpu for s in valid(samples, way)], 3)
                label = names.get(way, f"status_cluster, {way}")
                table.add_row(str(measured["workers"]), label, str(len(values)), *spread, cpu)
    return table


def _fanout(measurements: dict[str, Any]) -> Table:
    table = _table(
        "`true` on many connections, at most 50 at once", "case", "client", "wall s", "client CPU-s", "to ours"
    )
    for measured in _of_kind(measurements, "fanout"):
        samples = _samples(measured)
        for case in measured["cases"]:
            for name in measured.get("clients", NAMES):
                way = f"{name} {case}"
                cpu = _median([s.client_cpu for s in valid(samples, way)], 2)
                against = "" if name == NAMES[0] else shown_ratio(samples, way, f"{NAMES[0]} {case}")
                table.add_row(case, name, shown_seconds(samples, way), cpu, against)
    return table


def _lab(measurements: dict[str, Any]) -> Table:
    table = _table("sage-lab up and down", "nodes", "up s", "down s")
    for measured in _of_kind(measurements, "lab"):
        samples = _samples(measured)
        for nodes in measured["nodes"]:
            table.add_row(str(nodes), shown_seconds(samples, f"up {nodes}"), shown_seconds(samples, f"down {nodes}"))
    return table


def _power_on(measurements: dict[str, Any]) -> Table:
    ways = (power_on.UNATTENDED, power_on.BY_HAND)
    table = _table(
        "power on until a service answers: median seconds (all values)", "workers", *ways, "ratio; aim 1.3 x"
    )
    for measured in _of_kind(measurements, "power-on"):
        samples = _samples(measured)
        table.add_row(
            str(measured["workers"]), *(shown_seconds(samples, way) for way in ways), shown_ratio(samples, *ways)
        )
    return table


def _table(title: str, *columns: str) -> Table:
    table = Table(title=title, title_justify="left")
    for column in columns:
        table.add_column(column)
    return table


def _of_kind(measurements: dict[str, Any], kind: str) -> list[dict[str, Any]]:
    return [m for name, m in measurements.items() if name.split()[0] == kind and "samples" in m]


def _samples(measured: dict[str, Any]) -> list[Sample]:
    return [Sample.from_dict(sample) for sample in measured["samples"]]


def _median(values: list[float], digits: int) -> str:
    return f"{median(values):.{digits}f}" if values else "-"
