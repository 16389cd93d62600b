"""The program for a node: what is in it."""

from __future__ import annotations

import ast
import importlib
import subprocess
import sys
import zlib
from base64 import b64decode
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from sage_cluster.errors import NodeError
from sage_cluster.nodes import program
from sage_cluster.nodes.answers import find_answer, parse_answer
from sage_cluster.nodes.program import build_command_line, bundle_module_as_program
from sage_cluster.on_node.deploy import deploy
from sage_cluster.on_node.log_files import logs
from sage_cluster.on_node.private_input import encode_request
from sage_cluster.on_node.session import stop
from sage_cluster.on_node.starting import start
from sage_cluster.on_node.watching import probe, watch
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
    text = unpacked(bundle_module_as_program(command.__module__))
    assert f"sage_cluster.on_node.{needed}'" in text
    assert f"sage_cluster.on_node.{not_needed}'" not in text
    assert not [name for name in sources(text) if ".protocol" in name]


def unpacked(text: str) -> str:
    packed = text.partition('a2b_base64("')[2].partition('")')[0]
    return zlib.decompress(b64decode(packed)).decode()


def sources(text: str) -> dict[str, str]:
    """The modules in it by name, without the packages."""
    found = ast.literal_eval(text.partition("    sources = ")[2].partition("\n")[0])
    return {name: source for name, source in found.items() if source}


def test_many_threads_make_the_same_program() -> None:
    """With the ast module of Python 3.11 some of them failed."""
    bundle_module_as_program.cache_clear()
    modules = [start.start.__module__, probe.probe.__module__] * 20
    with ThreadPoolExecutor(max_workers=40) as threads:
        assert len(set(threads.map(bundle_module_as_program.__wrapped__, modules))) == len(set(modules))


@pytest.mark.slow
@pytest.mark.parametrize("command", [start.start_head, probe.probe, watch.watch, logs.read_log, deploy.deploy])
def test_a_program_goes_without_the_words_for_its_readers_and_is_the_same(command: Callable[..., object]) -> None:
    sent = sources(unpacked(bundle_module_as_program(command.__module__)))
    assert len(sent) >= 5
    for name, source in sent.items():
        whole = Path(importlib.import_module(name).__file__ or "").read_text("utf-8")
        assert without_words(source) == without_words(whole), name
        assert source.count("\n") == whole.count("\n"), "a traceback would show the wrong line"
        assert len(source) < len(whole)


@pytest.mark.slow
def test_stripping_comments_cuts_no_string_in_any_module() -> None:
    sent: dict[str, str] = {}
    for name, whole in program.load_node_sources().items():
        if not name.endswith(".__init__"):  # packages are sent empty
            program._collect_module_sources(name, sent)
            assert without_words(sent[name]) == without_words(whole), name


def without_words(source: str) -> str:
    """Without docstrings, and without what is for type checkers."""
    tree = ast.parse(source)
    tree.body = [node for node in tree.body if "TYPE_CHECKING" not in ast.unparse(node)]
    for node in ast.walk(tree):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant) and isinstance(node.value.value, str):
            node.value.value = ""
    return ast.dump(tree)


def run_there(home: Path, pythons: list[str]) -> subprocess.CompletedProcess[str]:
    """Run a command as a node does whose user has this home."""
    spec = {"temp_dir": str(home), "log_dir": "", "log": "none", "lines": 1}
    words = build_command_line(pythons, logs.read_log, spec, "00ff")
    environ = {"HOME": str(home), "PATH": f"{home}/bin:/usr/bin:/bin"}
    return subprocess.run(
        words, input=encode_request(spec), env=environ, capture_output=True, text=True, timeout=60, check=False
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
    aged = "import sys; sys.version_info = (3, 6, 8); sys.version = '3.6.8 (default)'; exec(sys.argv.pop(1))"
    make_program(
        tmp_path / "bin/python3",
        f'#!/bin/sh\n[ "$1" != -V ] || exit 0\nshift 3\nexec {sys.executable} -I -S -c "{aged}" "$@"\n',
    )
    answer = find_answer(run_there(tmp_path, ["python3"]).stdout, "00ff")
    assert answer
    with pytest.raises(NodeError, match=r"the Python here is 3\.6\.8, and 3\.9 or later is required; let python_p"):
        parse_answer(logs.read_log, answer, "worker-1")


def test_where_no_python_is_the_places_are_named(tmp_path: Path) -> None:
    done = run_there(tmp_path, ["/none/python3", "~/python"])
    assert (done.returncode, done.stderr) == (127, "none of these Pythons runs: /none/python3 ~/python\n")
