"""What a node says is data of somebody else's: whatever it is, it is an answer or that node's error."""

from __future__ import annotations

import json
import time
from typing import cast

import pytest
from pydantic import ValidationError

from sage_cluster.config.schema import Config
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError
from sage_cluster.nodes.answers import WatchStream, find_answer, parse_answer
from sage_cluster.nodes.program import ANSWER_PREFIX
from sage_cluster.nodes.status import query_node_statuses
from sage_cluster.on_node.watching.probe import probe
from sage_cluster.ssh.connection import SshStream, Target
from tests.support.local_pool import CannedStream, LocalPool

PROBE = {
    "processes": [],
    "raylet": None,
    "gcs_running": False,
    "health": "none",
    "ports": [],
    "load": 1,
    "free_bytes": 1,
}
HEARTBEAT = {
    "running": ["raylet"],
    "stopped": [],
    "health": "ok",
    "node_id": "a",
    "session": "s",
    "nodes": None,
    "dashboard_wanted": False,
}
HOSTILE = {
    "nothing": "",
    "no JSON": "{ welcome }",
    "a list": "[]",
    "null": "null",
    "a number": "1",
    "text": '"text"',
    "empty": "{}",
    "deep": "[" * 100_000,
    "deep objects": '{"a":' * 100_000,
    "half": json.dumps(PROBE)[:-5],
    "wrong type": json.dumps({**PROBE, "processes": "none"}),
    "text for a number": json.dumps({**PROBE, "free_bytes": "1"}),
    "wrong inside": json.dumps({**PROBE, "processes": [{"role": 1}]}),
    "lacking": json.dumps({key: value for key, value in PROBE.items() if key != "raylet"}),
    "problem of another type": '{"kind": [], "problem": {}}',
    "a million errors in a list": json.dumps({**PROBE, "ports": "X"}).replace('"X"', f"[{'null,' * 1_000_000}null]"),
    "many errors in a mapping": json.dumps({**PROBE, "versions": dict.fromkeys(map(str, range(200_000)))}),
    "half of a character": '{"health": "\\ud800"}',
}
CONFIG = Config.model_validate({"head": {"host": "h"}, "workers_ssh_hosts": "bad,good"})


class Pool(LocalPool):
    """Answers every command; the node ``bad`` with what it is given, the others as they should."""

    def __init__(self, bad: str) -> None:
        super().__init__()
        self._bad = bad

    def open_stream(self, target: Target, argv: list[str], _timeout: float) -> CannedStream:
        output = self._bad if target.host == "bad" else json.dumps(PROBE)
        return CannedStream({"argv": argv, "stdin": ""}, 0, f"Welcome!{ANSWER_PREFIX}{output}\n", "")


@pytest.mark.parametrize("output", HOSTILE.values(), ids=HOSTILE)
def test_whatever_one_node_says_is_its_own_error_and_hides_no_other(output: str) -> None:
    head, (bad, good), _ = query_node_statuses(ClusterContext.of(pool=Pool(output)).nodes, CONFIG)
    assert bad.state == "unreachable"
    assert bad.problem.startswith("bad: the node's answer is invalid: ")
    assert f"; it begins: {output[:200]!a}" in bad.problem
    assert "Traceback" not in bad.problem
    assert (head.state, good.state) == ("stopped", "stopped")


def test_a_terminal_obeys_nothing_that_a_node_says() -> None:
    pool = Pool("\x1b]0;owned\x07\x1b[2J{")
    _, (bad, _), _ = query_node_statuses(ClusterContext.of(pool=pool).nodes, CONFIG)
    assert bad.problem
    assert "\x1b" not in bad.problem


def test_nor_does_it_obey_texts_of_a_valid_answer() -> None:
    with pytest.raises(NodeError, match=r"^bad: \\x1b\[2Jno\nroom$"):
        parse_answer(probe, json.dumps({"kind": "StartError", "problem": "\x1b[2Jno\nroom"}), "bad")
    hostile = {**PROBE, "health": "\x9b2J", "versions": {"\x1b[2J": "\x07"}}
    for text in (json.dumps(hostile), json.dumps(hostile, ensure_ascii=False)):
        found = parse_answer(probe, text, "bad")
        assert found == {**PROBE, "health": "\\x9b2J", "versions": {"\\x1b[2J": "\\x07"}}


@pytest.mark.parametrize(
    "output",
    [
        "{frame}{{}}\n",
        "no line end{frame}{{}}\n",
        "{{ welcome }}\n{frame}{{}}",
        f"{ANSWER_PREFIX}[]\n{ANSWER_PREFIX}0123[]\n{{frame}}{{{{}}}}\nbye\n",
    ],
)
def test_an_answer_is_found_wherever_it_stands(output: str) -> None:
    assert find_answer(output.format(frame=f"{ANSWER_PREFIX}00ff"), "00ff") == "{}"


def test_without_the_nonce_there_is_no_answer() -> None:
    assert find_answer(f"{ANSWER_PREFIX}{{}}\n", "00ff") is None


class Lines:
    """A stream that gives these lines."""

    def __init__(self, *lines: str) -> None:
        self._lines = list(lines)

    def is_readable(self) -> bool:
        return bool(self._lines)

    def read_lines(self, timeout: float) -> list[str]:
        lines, self._lines = self._lines, []
        return lines


FRAME = f"{ANSWER_PREFIX}00ff"


def stream(*lines: str) -> WatchStream:
    return WatchStream(cast(SshStream, Lines(*lines)), "00ff", "worker-1")


def test_a_watch_is_understood_through_what_login_scripts_print() -> None:
    ended = {"ended": "raylet", "pid": 7}
    output = stream(
        "{ welcome }",
        '{"heartbeat": {"x": 1}}',
        f"motd {FRAME}{json.dumps({'heartbeat': HEARTBEAT})}",
        FRAME + json.dumps(ended),
    )
    assert list(output.messages()) == [{"heartbeat": HEARTBEAT}, ended]


WRONG_MESSAGES = [
    '{"heartbeat": {"x": 1}}',
    '{"heartbeat": null}',
    '{"ended": 1}',
    json.dumps({"heartbeat": {**HEARTBEAT, "nodes": [{"node_id": 1}]}}),
    *HOSTILE.values(),
]


@pytest.mark.parametrize("output", WRONG_MESSAGES, ids=range(len(WRONG_MESSAGES)))
def test_a_message_that_is_none_is_the_nodes_error(output: str) -> None:
    with pytest.raises(NodeError, match="worker-1: the node's answer is invalid"):
        list(stream(FRAME + output).messages())


def test_what_is_wrong_a_million_times_is_reported_once_and_soon() -> None:
    """Each error that is kept costs the controller as much as a thousand letters that a node says."""
    began = time.thread_time()
    for name in ("a million errors in a list", "many errors in a mapping"):
        with pytest.raises(NodeError) as caught:
            parse_answer(probe, HOSTILE[name], "bad")
        assert isinstance(caught.value.__cause__, ValidationError)
        assert caught.value.__cause__.error_count() < 10
    assert time.thread_time() - began < 10
