"""Jobs, workloads, topologies and suites are found in the user's project first, and by path."""

import pytest

from sage_cli.data import DataNotFoundError, find_data_path, get_bundled_path
from sage_harness.labs.lab_choice import choose_topology
from sage_harness.vocabulary.workload import Workload
from sage_lab import Topology
from sage_lab.errors import TopologyError


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Writes a file of a project, of which a subdirectory is the working directory."""
    (tmp_path / "robot.toml").touch()
    (tmp_path / "below").mkdir()
    monkeypatch.chdir(tmp_path / "below")
    for variable in ("SAGE_LAB_TOPOLOGY", "SAGE_LAB_PROVIDER"):
        monkeypatch.delenv(variable, raising=False)

    def write(name, text=""):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        return tmp_path / name

    return write


def test_the_projects_file_replaces_the_standard_one(write):
    assert find_data_path("resources/jobs", "nodes_alive.py", ".py") == get_bundled_path(
        "resources/jobs/nodes_alive.py"
    )
    own = write("resources/jobs/nodes_alive.py")
    assert find_data_path("resources/jobs", "nodes_alive.py", ".py") == own


def test_an_unknown_name_lists_those_of_both(write):
    write("resources/jobs/mine.py")
    with pytest.raises(DataNotFoundError, match=r"'other' does not exist.*mine, nodes_alive"):
        find_data_path("resources/jobs", "other", ".py")


def test_workloads_by_name_and_by_path(write):
    named, by_path = write("resources/workloads/My_Service.py"), write("below/Load/Two_Words.py")
    programs = Workload.parse("my service, Load/Two_Words.py, tasks").programs
    assert programs == [named, by_path, get_bundled_path("resources/workloads/tasks.py")]
    with pytest.raises(ValueError, match=r"'gone\.py' does not exist"):
        Workload.parse("gone.py")


def test_topologies_by_name_and_by_their_path_in_our_repository(write):
    write("resources/topologies/mine.yaml", "workers: 7")
    names = ("mine", "ten-workers", "resources/topologies/ten-workers.yaml")
    assert [Topology.load(name).workers for name in names] == [7, 10, 10]
    with pytest.raises(TopologyError, match="mine, small"):
        Topology.load("mien")


def test_suites_take_the_sizes_of_the_projects_default_topology(write):
    write("resources/topologies/default.yaml", "workers: 5\nmemory: 3 GiB\nspares: [reserve]")
    nodes = choose_topology(workers=2)
    assert (nodes.workers, nodes.memory, nodes.spares) == (2, 3 << 30, ("reserve", "new-worker"))
