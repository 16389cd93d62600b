"""Erase an application's secrets from a node.

The request is a JSON object on standard input:

- ``script``: the script that sets the secrets. It is deleted, and the processes that it has started are killed.
- ``patterns``: glob patterns for files and directories. Symbolic links below them are not followed.
- ``texts``: the texts to overwrite in those files.
"""

from __future__ import annotations

import glob
import json
import mmap
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any


def kill_processes_started_by(script: str) -> None:
    entry = os.fsencode(f"SAGE_SECRETS_SCRIPT={script}")
    for process_directory in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if entry in (process_directory / "environ").read_bytes().split(b"\0"):
                os.kill(int(process_directory.name), signal.SIGKILL)


def iter_files(pattern: str) -> Iterator[Path]:
    for match in glob.glob(os.path.expanduser(pattern)):  # noqa: PTH111, PTH207 - it is absolute
        paths = [Path(folder, name) for folder, _, names in os.walk(match) for name in names] or [Path(match)]
        yield from (path for path in paths if path.is_file() and not path.is_symlink())


def overwrite_texts(path: Path, texts: Sequence[bytes]) -> None:
    """Overwrite the texts in place, which needs no free space and lets other processes go on appending."""
    if not path.stat().st_size:
        return
    with path.open("rb") as reader, mmap.mmap(reader.fileno(), 0, access=mmap.ACCESS_READ) as content:
        for text in texts:
            if (position := content.find(text)) < 0:
                continue
            path.chmod(path.stat().st_mode | 0o200)
            with path.open("r+b") as writer:
                while position >= 0:
                    os.pwrite(writer.fileno(), b"*" * len(text), position)
                    position = content.find(text, position + len(text))


def main(request: dict[str, Any]) -> str:
    """Erase what can be erased, and return the errors."""
    Path(request["script"]).unlink(missing_ok=True)
    kill_processes_started_by(request["script"])
    texts, errors = sorted((text.encode() for text in request["texts"]), key=len, reverse=True), []
    for path in (path for pattern in request["patterns"] for path in iter_files(pattern)):
        try:
            with suppress(FileNotFoundError):
                overwrite_texts(path, texts)
        except OSError as error:
            errors.append(str(error))
    return "; ".join(errors)


if __name__ == "__main__":
    sys.exit(main(json.load(sys.stdin)) or 0)
