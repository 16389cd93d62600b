"""What the lab and the managers both say has to agree: neither package imports the other, and neither could tell."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from sage_cluster.config.schema import Config
from sage_lab import Topology, files
from sage_lab.faults import FaultKind, kind_of
from sage_lab.faults.on_node import observe
from sage_lab.model import list_topology_nodes

MADE: dict[str, Any] = yaml.safe_load(
    files.render_sage_config(list_topology_nodes(Topology.of(workers=1)), Path("/key"), Path("/known"))
)
CONFIG = Config.model_validate(MADE)
SECTIONS = {name: section for name, section in MADE.items() if name != "format_version"}


def test_the_managers_know_every_key_that_the_lab_writes() -> None:
    assert not CONFIG.model_extra
    assert not {f"{name}.{key}" for name in SECTIONS for key in getattr(CONFIG, name).model_extra}


def test_the_managers_let_no_unknown_node_in() -> None:
    assert CONFIG.ssh.host_keys == "strict"


def test_the_lab_writes_no_wait_of_the_managers_but_its_own() -> None:
    """The nodes are on this machine: one that does not answer at once does not answer."""
    waits = {
        f"{name}.{key}" for name, section in SECTIONS.items() for key in section if "timeout" in key or "_after" in key
    }
    assert waits == {"ssh.connect_timeout"}


def test_what_the_managers_leave_on_a_node_s_disk_is_no_residue() -> None:
    sessions, logs, _ = observe.NORMALLY_GROWING_DIRECTORIES
    assert sessions == MADE["worker"]["temp_dir"]
    assert logs == CONFIG.worker.log_dir.replace("~", "/home/sage")


@pytest.mark.parametrize("kind", [FaultKind.PORT_CUT, FaultKind.PORT_TAKEN])
def test_the_port_that_a_fault_hits_is_the_head_s(kind: FaultKind) -> None:
    (port,) = (option.default for option in kind_of(kind).options if option.name == "port")
    assert port == CONFIG.head.head_port


@pytest.mark.parametrize("kind", [FaultKind.UNWRITABLE_TEMP_DIR, FaultKind.STALE_SESSION_DIRECTORY])
def test_the_directory_that_a_fault_hits_is_the_one_that_the_lab_gives_ray(kind: FaultKind) -> None:
    (directory,) = (option.default for option in kind_of(kind).options if option.name == "directory")
    assert directory == MADE["worker"]["temp_dir"] == MADE["head"]["temp_dir"]
