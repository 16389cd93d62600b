"""Reads code and a request from standard input, runs one function, and prints its answer as a line of JSON.

Arguments: a prompt to print before reading, and the prefix of the answer.
"""

import binascii
import json
import marshal
import os
import select
import sys
import zlib
from importlib.machinery import ModuleSpec

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import ModuleType
    from typing import Any

NAME = "sage_cli.node_call.loader"
MIN_PYTHON = (3, 9)
BYTECODE_TAG = f"{sys.implementation.cache_tag}-{sys.version_info[3]}"
HEADER = "exit\nrequest:"
"""The line `exit` ends a shell that a login script has started in our place. It would print the request's secrets."""
EOF_CHARACTERS = b"\x04\0"
"""The forms in which a terminal delivers a surplus Ctrl-D, which the controller sends to unblock login scripts."""
MAX_SILENCE_SECONDS = 120.0
INPUT_LOST, PYTHON_TOO_OLD = "InputLostError", "PythonTooOldError"


class Importer:
    """Imports the modules that were sent. Each is "source", "bytecode" or an empty "package"."""

    modules: "dict[str, tuple[str, str]]" = {}  # noqa: RUF012 - there is one importer

    def find_spec(self, name: str, *_: object) -> "Any":  # noqa: ANN401
        is_package = name in self.modules and self.modules[name][0] == "package"
        return ModuleSpec(name, self, is_package=is_package) if name in self.modules else None  # type: ignore[arg-type]

    def get_source(self, name: str) -> str:
        return self._unpack(name).decode()

    def create_module(self, _: object) -> None:
        return None

    def exec_module(self, module: "ModuleType") -> None:
        name = module.__name__
        if self.modules[name][0] == "bytecode":
            exec(marshal.loads(self._unpack(name)), vars(module))  # noqa: S102, S302 - the controller's own code
        elif self.modules[name][0] == "source":
            exec(compile(self.get_source(name), name, "exec"), vars(module))  # noqa: S102

    def _unpack(self, name: str) -> bytes:
        return zlib.decompress(binascii.a2b_base64(self.modules[name][1]))


def read_request() -> "Any":  # noqa: ANN401 - JSON
    """Return the next request and take its modules, or return None unless all of it arrives. Later input stays."""
    header, data = b"", bytearray()
    for byte in iter(lambda: _read(1).strip(b" "), b""):
        header += byte.strip(EOF_CHARACTERS)
    length = header[len(HEADER) :]
    if header.startswith(HEADER.encode()) and length.isdigit():
        for chunk in iter(lambda: _read(int(length) - len(data)), b""):
            data.extend(chunk)
            if len(data) == int(length):
                request = json.loads(data)
                Importer.modules.update(request.get("modules", {}))
                return request
    return None


def _read(max_bytes: int) -> bytes:
    return os.read(0, max_bytes) if select.select([0], [], [], MAX_SILENCE_SECONDS)[0] else b""


def import_functions(request: "Any") -> "list[Any]":  # noqa: ANN401
    return [getattr(__import__(module, fromlist=[name]), name) for module, name in request["call"]]


def answer(request: "Any") -> None:  # noqa: ANN401
    """Call the request's first function with the others and with its argument, and print the result."""
    first, *others = import_functions(request)
    _print(sys.argv[2] + json.dumps(first(*others, request["argument"])))


def _print(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def main() -> None:
    if os.isatty(0):  # the controller uses a terminal if a login script consumes all input
        import signal
        import tty

        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        tty.setraw(0)
    _print(sys.argv[1] + BYTECODE_TAG)
    request = read_request()
    if sys.version_info < MIN_PYTHON:
        _print(sys.argv[2] + json.dumps({"kind": PYTHON_TOO_OLD, "problem": sys.version.split()[0]}))
    elif not request:
        problem = "the request did not arrive: a login script here reads standard input"
        _print(sys.argv[2] + json.dumps({"kind": INPUT_LOST, "problem": problem}))
    else:
        sys.modules[NAME] = sys.modules[__name__]
        sys.meta_path.insert(0, Importer())
        answer(request)


if __name__ == "__main__":
    main()
