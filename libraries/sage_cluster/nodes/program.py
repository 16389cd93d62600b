"""Bundles a function of `sage_cluster.on_node` and its imports into one Python program to run on a node.

The source is passed on the command line. Nothing has to be installed, and a login script that reads standard input
cannot consume the source. The function's argument follows on standard input; see `on_node/private_input.py`.

The command line works in every login shell. Its arguments are single-quoted and use only printable ASCII. They avoid
backslashes, exclamation marks and single quotes, because shells disagree on how to handle those characters.
"""

from __future__ import annotations

import json
import re
import zlib
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from importlib.resources import files
from importlib.resources.abc import Traversable

from sage_cluster.nodes.container import build_function_prefix
from sage_cluster.on_node import main

ENTRY_MODULE = main.__name__
ON_NODE_PACKAGE = ENTRY_MODULE.rpartition(".")[0]
ANSWER_PREFIX = "sage-cluster-answer:"
PROMPT = f"{ANSWER_PREFIX}ready"
"""The line with which a program on a stream asks for its request. By then, the login scripts have ended."""
IMPORT_PATTERN = re.compile(rf"^ *from ({re.escape(ON_NODE_PACKAGE)}[\w.]*) import (\([^)]*\)|.+)$", re.MULTILINE)
"""Matches imports from the on_node package.

A regex is used because Python 3.11's ast module sometimes raises SystemError when many threads use it at once.
"""
TYPE_CHECKING_PATTERN = re.compile(
    r"^from typing import TYPE_CHECKING\n|^if TYPE_CHECKING:\n(?:(?: .*)?\n)+", re.MULTILINE
)
"""Matches TYPE_CHECKING blocks and the import of that name. They are stripped, so that nodes need not import typing."""
DOCSTRING_PATTERN = re.compile(r'^(?P<indent> *)"""(?P<text>[A-Z`].*?)"""$', re.MULTILINE | re.DOTALL)
"""Matches docstrings, including those of attributes. They are stripped, preserving line numbers."""
COMMENT_PATTERN = re.compile(r'(""".*?""")|(?:^ *|  )# [^\n]*$', re.MULTILINE | re.DOTALL)
"""Matches a comment, or as its group a long string, which stays. A command line has only 128 KiB."""
LOADER_TEMPLATE = """
import sys
from importlib.machinery import ModuleSpec
class Sources:
    sources = {sources!r}
    def find_spec(self, name, path, target=None):
        return ModuleSpec(name, self, is_package=not self.sources[name]) if name in self.sources else None
    def get_source(self, name):
        return self.sources[name]
    def create_module(self, spec):
        return None
    def exec_module(self, module):
        exec(compile(self.sources[module.__name__], module.__name__, "exec"), module.__dict__)
sys.meta_path.insert(0, Sources())
import {entry}, {command}
main, command = sys.modules[{entry!r}], getattr(sys.modules[{command!r}], sys.argv[1])
main.write_prefixed_line(main.handle_stdin_request(command, sys.argv[2]), {answer!r} + sys.argv[3])
"""
"""The source of the loader that runs on the node. It compiles modules on first import, so unused ones cost no time."""
MIN_PYTHON_VERSION = (3, 9)
"""The minimum Python version on a node. `sage_cluster.on_node` uses str.removeprefix, which was added in 3.9."""
BOOTSTRAP_TEMPLATE = (
    "import binascii,json,sys,zlib;"
    "exec(zlib.decompress(binascii.a2b_base64({packed}))) if sys.version_info>={oldest} else "
    "print({answer}+sys.argv[3]+json.dumps(dict(kind={kind},problem={problem}%sys.version.split()[0])))"
)
PYTHON_TOO_OLD_TEMPLATE = (
    "the Python here is %s, and {}.{} or later is required; let python_path, ray_command or conda_env name the "
    "environment that has Ray, through a wrapper script if that needs module load"
)
NO_PYTHON_MESSAGE = "none of these Pythons runs"
PYTHON_LAUNCHER_SCRIPT = (
    "program=$1 command=$2 prompt=$3 nonce=$4; shift 4; "
    'for python do case $python in "~/"*) python=$HOME/${python#??};; esac; '
    'command -v "$python" >/dev/null && "$python" -V >/dev/null </dev/null && '
    'exec "$python" -I -S -c "$program" "$command" "$prompt" "$nonce"; '
    f'done; echo "{NO_PYTHON_MESSAGE}: $*" >&2; exit 127'
)
"""A shell script that runs the bundled program with the first Python that starts, which `-V` tests quickly."""


def build_command_line(
    python_candidates: Sequence[str],
    node_function: Callable[..., object],
    spec: Mapping[str, object],
    nonce: str,
    prompt: str = "",
) -> list[str]:
    """Build the command line that runs a function of `sage_cluster.on_node` on a node.

    The node uses the first interpreter in ``python_candidates`` that runs. ``nonce`` marks the reply, so that it can
    be told apart from other output. The program prints ``prompt``, if there is one, and then reads
    ``encode_request(spec)`` from standard input.

    ``spec`` only decides here whether the function runs in a container.
    """
    return [
        *build_function_prefix(spec, node_function),
        "sh",
        "-c",
        PYTHON_LAUNCHER_SCRIPT,
        "sh",
        bundle_module_as_program(node_function.__module__),
        node_function.__name__,
        prompt,
        nonce,
        *python_candidates,
    ]


@cache
def bundle_module_as_program(module_name: str) -> str:
    """Build a self-contained Python program that can run any function of the named module.

    The program takes three arguments: the function's name, a prompt for its input, and a nonce that tags the reply.
    """
    source_by_module: dict[str, str] = {}
    for module in (ENTRY_MODULE, module_name):
        _collect_module_sources(module, source_by_module)
    packages = {name.rpartition(".")[0] for name in source_by_module} | {ON_NODE_PACKAGE.partition(".")[0]}
    loader_source = LOADER_TEMPLATE.format(
        sources=source_by_module | dict.fromkeys(packages, ""),
        command=module_name,
        entry=ENTRY_MODULE,
        answer=ANSWER_PREFIX,
    )
    return BOOTSTRAP_TEMPLATE.format(
        packed=json.dumps(b64encode(zlib.compress(loader_source.encode())).decode()),
        oldest=MIN_PYTHON_VERSION,
        answer=json.dumps(ANSWER_PREFIX),
        kind=json.dumps("PythonTooOldError"),
        problem=json.dumps(PYTHON_TOO_OLD_TEMPLATE.format(*MIN_PYTHON_VERSION)),
    )


@cache
def load_node_sources() -> dict[str, str]:
    """Read all of `sage_cluster.on_node` once, and return each module's source by its name.

    A long-running process calls this early, because an upgrade replaces the files with ones that its code does not fit.
    """
    return dict(_iter_sources(ON_NODE_PACKAGE, files(ON_NODE_PACKAGE)))


def _iter_sources(package: str, directory: Traversable) -> Iterator[tuple[str, str]]:
    for entry in directory.iterdir():
        if entry.name.endswith(".py"):
            yield f"{package}.{entry.name.removesuffix('.py')}", entry.read_text("utf-8")
        elif entry.name != "__pycache__" and entry.is_dir():
            yield from _iter_sources(f"{package}.{entry.name}", entry)


def _collect_module_sources(module: str, source_by_module: dict[str, str]) -> None:
    """Add a module's source to ``source_by_module``, and recursively add the on_node modules that it imports."""
    if module in source_by_module:
        return
    source = TYPE_CHECKING_PATTERN.sub(lambda match: "\n" * match[0].count("\n"), load_node_sources()[module])
    source_by_module[module] = DOCSTRING_PATTERN.sub(
        lambda match: f'{match["indent"]}""' + "\n" * match["text"].count("\n"), COMMENT_PATTERN.sub(r"\1", source)
    )
    for imported_module, import_list in IMPORT_PATTERN.findall(source):
        candidate_submodules = [f"{imported_module}.{name}" for name in re.findall(r"\w+", import_list)]
        for dependency in [name for name in candidate_submodules if name in load_node_sources()] or [imported_module]:
            _collect_module_sources(dependency, source_by_module)
