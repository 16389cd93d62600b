"""A value of a topology or an inventory means what was typed, or is refused with the cause."""

from __future__ import annotations

from pathlib import Path

import pytest

from sage_lab import Inventory, InventoryError, Topology
from sage_lab.errors import TopologyError

MACHINES = "key: id\nmachines:\n- {name: head, role: head}\n"


def write(directory: Path, text: str) -> Path:
    path = directory / "file.yaml"
    path.write_text(text, encoding="utf-8")
    return path


@pytest.mark.parametrize(
    ("key", "typed", "meant"),
    [
        ("workers", '"2"', 2),
        ("workers", "010", 10),
        ("processes", "1_000", 1000),
        ("memory", "1.5 GiB", 3 * 2**29),
        ("disk", "2 GB", 2 * 10**9),
        ("disk", "2_000_000_000", 2 * 10**9),
        ("spares", "[no]", ("no",)),
    ],
)
def test_a_topology_has_the_typed_value(tmp_path: Path, key: str, typed: str, meant: object) -> None:
    assert getattr(Topology.load(write(tmp_path, f"{key}: {typed}\n")), key) == meant


@pytest.mark.parametrize(
    ("text", "cause"), [("workers: 1:30\n", "workers is '1:30'"), ("disk: 1 GiB\nworkers:\u00a02\n", "line 2.*U.00A0")]
)
def test_a_topology_that_would_be_misread_is_refused(tmp_path: Path, text: str, cause: str) -> None:
    with pytest.raises(TopologyError, match=cause):
        Topology.load(write(tmp_path, text))


def test_an_inventory_has_the_typed_values(tmp_path: Path) -> None:
    text = "user: 007\nport: 0022\nnum_cpus: '4'\nobject_store_memory: 1.5 GiB\n" + MACHINES
    read = Inventory.load(write(tmp_path, text))
    assert (read.machines[0].user, read.machines[0].port) == ("007", 22)
    assert (read.num_cpus, read.object_store_memory) == (4, 3 * 2**29)


@pytest.mark.parametrize(
    ("line", "cause"), [("port: 22:22", "'22:22'"), ("object_store_memory: 2 G", "2 GB"), ("\u3000port: 22", "U.3000")]
)
def test_an_inventory_that_would_be_misread_is_refused(tmp_path: Path, line: str, cause: str) -> None:
    with pytest.raises(InventoryError, match=rf"(?s)line 2.*{cause}"):
        Inventory.load(write(tmp_path, f"user: me\n{line}\n{MACHINES}"))
