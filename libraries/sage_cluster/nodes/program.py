"""Builds the command line and the input that run functions of `sage_cluster.on_node` on a node.

The command line works in every login shell. Its arguments are single-quoted and use only printable ASCII. They avoid
backslashes, exclamation marks and single quotes, because shells disagree on how to handle those characters.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from sage_cli.node_call.packer import NodePackage, accepts_bytecode, build_python_arguments, encode_message
from sage_cluster import on_node
from sage_cluster.nodes.container import build_function_prefix
from sage_cluster.on_node.main import handle_request

ON_NODE = NodePackage(
    on_node.__name__, unsent=[f"{on_node.__name__}.protocol"], as_source=[f"{on_node.__name__}.forking"]
)
ANSWER_PREFIX = "sage-cluster-answer:"
PROMPT = f"{ANSWER_PREFIX}ready "
"""The line with which a program asks for its request. By then, the login scripts have ended."""
NO_PYTHON_MESSAGE = "none of these Pythons runs"
PYTHON_LAUNCHER_SCRIPT = (
    'found= tried=; for python do shift; [ "$python" = -- ] && break; [ -z "$found" ] || continue; '
    'tried="$tried $python"; case $python in "~/"*) python=$HOME/${python#??};; esac; '
    'command -v "$python" >/dev/null && "$python" -V >/dev/null </dev/null && found=$python; '
    f'done; [ -z "$found" ] || exec "$found" "$@"; echo "{NO_PYTHON_MESSAGE}:$tried" >&2; exit 127'
)
"""A shell script that takes Pythons, `--` and arguments. It runs the first Python that starts, which `-V` tests."""


def build_command_line(
    python_candidates: Sequence[str], node_function: Callable[..., object], spec: Mapping[str, object], nonce: str
) -> list[str]:
    """Build the command line of a loader, which prints `PROMPT` and then reads its requests.

    The node uses the first interpreter in ``python_candidates`` that runs. ``nonce`` marks the replies, so that they
    can be told apart from other output. ``node_function`` and ``spec`` decide whether it runs in a container.
    """
    arguments = build_python_arguments(f"sage={node_function.__name__}", PROMPT, f"{ANSWER_PREFIX}{nonce}")
    launcher = ["sh", "-c", PYTHON_LAUNCHER_SCRIPT, "sh", *python_candidates, "--"]
    return [*build_function_prefix(spec, node_function), *launcher, *arguments]


def encode_request(node_function: Callable[..., object], spec: Mapping[str, object], prompt_line: str = "") -> str:
    """Return the input for a loader that is to run only this function, which then has the rest of the input."""
    request = ON_NODE.make_request([handle_request, node_function], spec, as_bytecode=accepts_bytecode(prompt_line))
    return encode_message(request)
