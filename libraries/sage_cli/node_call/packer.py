"""Builds the loader's command line, and the requests that it reads."""

from __future__ import annotations

import json
import marshal
import zlib
from base64 import b64encode
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cache
from importlib import import_module
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType

from sage_cli.node_call import loader

_PACKED_LOADER = b64encode(zlib.compress(Path(loader.__file__).read_bytes())).decode()
LOADER = f'import binascii,zlib;exec(zlib.decompress(binascii.a2b_base64("{_PACKED_LOADER}")))'
"""The argument of `python -c`. It has none of the characters on which login shells disagree."""


def build_python_arguments(label: str, prompt: str, prefix: str) -> list[str]:
    """Return the arguments that make a Python run the loader. ``label`` is only there to be seen in `ps`."""
    return ["-I", "-S", "-X", label, "-c", LOADER, prompt, prefix]


def accepts_bytecode(prompt_line: str) -> bool:
    """Return whether the loader that has printed this line runs on the same Python release as this process."""
    return prompt_line.rstrip().endswith(loader.BYTECODE_TAG)


def encode_message(message: object) -> str:
    """Return the text that `loader.read_request` reads."""
    text = f"{json.dumps(message)}\n"
    return f"{loader.HEADER}{len(text)} {text}"


class NodePackage:
    """A package whose modules run on nodes. They may import only each other and the standard library.

    Subpackages are sent empty. Those in ``unsent`` are only for type checkers, and those in ``as_source`` have modules
    that the node passes on to another Python.
    """

    def __init__(self, name: str, *, unsent: Collection[str] = (), as_source: Collection[str] = ()) -> None:
        self._name, self._unsent, self._as_source = name, unsent, as_source
        self._directory = Path(import_module(name).__path__[0])
        self._list_modules = cache(self._list_modules)  # type: ignore[method-assign]
        self._read = cache(self._read)  # type: ignore[method-assign]
        self._pack = cache(self._pack)  # type: ignore[method-assign]
        self._find_needed = cache(self._find_needed)  # type: ignore[method-assign]

    def read_all(self) -> None:
        """Read every module now. A long-running process calls this early, because an upgrade replaces the files."""
        for name in self._list_modules():
            self._read(name)

    def make_request(
        self,
        functions: Sequence[Callable[..., object]],
        argument: object,
        *,
        as_bytecode: bool = False,
        more_modules: Collection[str] = (),
        known_modules: Collection[str] = (),
    ) -> dict[str, object]:
        """Return the request to call the first function with the others and ``argument``, with the code for that.

        Bytecode spares the node the compilation, which takes most of a short call's time.
        """
        needed = self._find_needed((*(function.__module__ for function in functions), *more_modules))
        return {
            "call": [(function.__module__, function.__name__) for function in functions],
            "argument": argument,
            "modules": {name: self._pack(name, as_bytecode) for name in needed if name not in known_modules},
        }

    def _list_modules(self) -> dict[str, Path]:
        paths = {path.relative_to(self._directory).with_suffix(""): path for path in self._directory.rglob("*.py")}
        names = {".".join((self._name, *module.parts)): path for module, path in paths.items()}
        return {
            name: path
            for name, path in names.items()
            if path.stem != "__init__" and name != loader.NAME and name.rpartition(".")[0] not in self._unsent
        }

    def _read(self, name: str) -> tuple[bytes, CodeType]:
        path = self._list_modules()[name]
        return path.read_bytes(), SourceFileLoader(name, str(path)).get_code(name)  # type: ignore[return-value]

    def _pack(self, name: str, as_bytecode: bool) -> tuple[str, str]:
        if name not in self._list_modules():
            return "package", ""
        source, code = self._read(name)
        as_bytecode &= name.rpartition(".")[0] not in self._as_source
        packed = b64encode(zlib.compress(marshal.dumps(code) if as_bytecode else source, level=1 if as_bytecode else 6))
        return "bytecode" if as_bytecode else "source", packed.decode()

    def _find_needed(self, roots: tuple[str, ...]) -> list[str]:
        """Return these modules, all that they may import, and the packages above them."""
        needed: set[str] = set()
        pending = list(roots)
        while pending:
            if (name := pending.pop()) in self._list_modules() and name not in needed:
                needed.add(name)
                for names in _iter_names(self._read(name)[1]):
                    parents = [parent for parent in names if parent.startswith(self._name)]
                    pending += [*parents, *(f"{parent}.{child}" for parent in parents for child in names)]
        return sorted({".".join(name.split(".")[:depth]) for name in needed for depth in range(1, name.count(".") + 2)})


def _iter_names(code: CodeType) -> Iterator[tuple[str, ...]]:
    """Yield the names that a module and each of its functions use. Those include the imported ones."""
    yield code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _iter_names(constant)
