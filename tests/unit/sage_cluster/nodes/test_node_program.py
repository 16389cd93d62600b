"""The program for a node: what is in it."""

from __future__ import annotations

import shlex
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from sage_cluster.errors import NodeError
from sage_cluster.nodes.answers import find_answer, parse_answer
from sage_cluster.nodes.program import ON_NODE, build_command_line, encode_request
from sage_cluster.on_node.log_files import logs
from sage_cluster.on_node.session import stop
from sage_cluster.on_node.starting import start
from tests.support.programs import make_program


@pytest.mark.parametrize(
    ("command", "needed", "not_needed"),
    [
        (logs.read_log, "session.sessions", "environment"),
        (stop.stop, "session.node_lock", "starting.start"),
        (start.start, "deploy.environ", "deploy.store"),
    ],
)
def test_only_what_a_command_needs_goes_to_the_node(
    command: Callable[..., object], needed: str, not_needed: str
) -> None:
    modules = ON_NODE.make_request([command], {})["modules"]
    assert f"sage_cluster.on_node.{needed}" in modules
    assert f"sage_cluster.on_node.{not_needed}" not in modules
    assert not [name for name in modules if ".protocol" in name]


def test_the_command_line_does_not_grow_with_the_code() -> None:
    assert len(shlex.join(build_command_line(["python3"], start.start_head, {}, "00ff"))) < 4000


def run_there(home: Path, pythons: list[str]) -> subprocess.CompletedProcess[str]:
    """Run a command as a node does whose user has this home."""
    spec = {"temp_dir": str(home), "log_dir": "", "log": "none", "lines": 1}
    words = build_command_line(pythons, logs.read_log, spec, "00ff")
    environ = {"HOME": str(home), "PATH": f"{home}/bin:/usr/bin:/bin"}
    return subprocess.run(
        words,
        input=encode_request(logs.read_log, spec),
        env=environ,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


def test_the_first_python_that_exists_runs_the_program(tmp_path: Path) -> None:
    """The configured one before the node's own, and "~" is the node's."""
    make_program(tmp_path / "my env/bin/python3", f'#!/bin/sh\ntouch "$HOME/used"\nexec {sys.executable} "$@"\n')
    make_program(tmp_path / "bin/python3", "#!/bin/sh\nexit 9\n")
    done = run_there(tmp_path, ["/none/bin/python3", "~/my env/bin/python3", "python3"])
    assert "LogNotFoundError" in (find_answer(done.stdout, "00ff") or ""), done.stderr
    assert (tmp_path / "used").exists()


def test_a_python_that_cannot_start_gives_way_to_the_next(tmp_path):
    make_program(tmp_path / "module/python", "#!/bin/sh\necho error while loading shared libraries >&2; exit 127\n")
    assert find_answer(run_there(tmp_path, ["~/module/python", sys.executable]).stdout, "00ff")
    assert "shared libraries" in run_there(tmp_path, ["~/module/python"]).stderr


def test_a_python_that_is_too_old_says_so(tmp_path: Path) -> None:
    """Debian 10 and RHEL 8 have 3.7 and 3.6 as python3."""
    aged = "import sys; sys.version_info = (3, 6, 8, 'final'); sys.version = '3.6.8 x'; exec(sys.argv.pop(1))"
    make_program(
        tmp_path / "bin/python3",
        f'#!/bin/sh\n[ "$1" != -V ] || exit 0\nshift 5\nexec {sys.executable} -I -S -c "{aged}" "$@"\n',
    )
    answer = find_answer(run_there(tmp_path, ["python3"]).stdout, "00ff")
    assert answer
    with pytest.raises(
        NodeError, match=r"the Python here is 3\.6\.8, and 3\.9 or later is required\n  -> let python_p"
    ):
        parse_answer(logs.read_log, answer, "worker-1")


def test_where_no_python_is_the_places_are_named(tmp_path: Path) -> None:
    done = run_there(tmp_path, ["/none/python3", "~/python"])
    assert (done.returncode, done.stderr) == (127, "none of these Pythons runs: /none/python3 ~/python\n")
