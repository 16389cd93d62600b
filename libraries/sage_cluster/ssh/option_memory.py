"""Lets a short-lived command run `ssh -G` only once for each node."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

Options = Mapping[str, str]
_memories: list[dict[tuple[str, ...], Options]] = []


@contextmanager
def remember_ssh_options() -> Iterator[None]:
    _memories.append({})
    try:
        yield
    finally:
        _memories.pop()


def recall_or_read(argv: tuple[str, ...], read: Callable[[tuple[str, ...]], Options]) -> Options:
    """Return ``read(argv)``, or its earlier result inside `remember_ssh_options`."""
    memory = _memories[-1] if _memories else {}
    if argv not in memory:
        memory[argv] = read(argv)
    return memory[argv]
