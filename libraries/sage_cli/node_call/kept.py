"""Keeps the programs that run on nodes, so that an operation starts only one on each."""

from __future__ import annotations

import threading
from collections.abc import Hashable, Iterator
from contextlib import contextmanager

from sage_cli.node_call.program import Program


class KeptPrograms:
    """The programs that may take further requests. A key names the node and the command line."""

    def __init__(self) -> None:
        self._programs: dict[Hashable, Program] = {}
        self._lock = threading.Lock()
        self._hold_count = 0

    @property
    def is_holding(self) -> bool:
        return bool(self._hold_count)

    @contextmanager
    def hold(self) -> Iterator[None]:
        """Keep the programs for the time of an operation, and end them with it."""
        with self._lock:
            self._hold_count += 1
        try:
            yield
        finally:
            with self._lock:
                self._hold_count -= 1
            if not self.is_holding:
                self.retire_all()

    def get(self, key: Hashable) -> Program | None:
        return self._programs.get(key)

    def offer(self, key: Hashable, program: Program) -> None:
        """Let other requests use a new program, unless another thread was faster."""
        with self._lock:
            is_kept = self._programs.setdefault(key, program) is program
        if not is_kept:
            program.retire()

    def retire(self, key: Hashable, program: Program) -> None:
        """End a program once its present requests have ended."""
        with self._lock:
            if self._programs.get(key) is program:
                del self._programs[key]
        program.retire()

    def retire_all(self) -> None:
        for key, program in self._programs.copy().items():
            self.retire(key, program)
