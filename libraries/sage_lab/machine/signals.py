"""Keeps termination signals from ending a healing, which would leave a node broken."""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from types import FrameType

TERMINATION_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
_STDERR_DESCRIPTOR = 2

log = logging.getLogger(__name__)
_deferring_threads: list[int] = []


@contextlib.contextmanager
def defer_termination() -> Iterator[None]:
    """Hold termination signals back until the ``with`` block ends, and then deliver each kind once.

    Python lets only the main thread do that. In any thread, the block protects the commands of `commands.run`.
    """
    received_signals: list[int] = []

    def remember(signal_number: int, _: FrameType | None) -> None:
        if signal_number in received_signals:
            return
        received_signals.append(signal_number)
        if signal_number == signal.SIGINT:
            with contextlib.suppress(OSError):  # the terminal may be gone
                os.write(_STDERR_DESCRIPTOR, b"finishing this step first, so that no node stays broken\n")

    is_outermost = threading.get_ident() not in _deferring_threads
    _deferring_threads.append(threading.get_ident())
    try:
        with _handle_signals(TERMINATION_SIGNALS if is_outermost else (), remember):
            yield
    except Exception as error:
        if received_signals:  # the signal is about to replace this error
            log.warning("%s", error)
        raise
    finally:
        _deferring_threads.remove(threading.get_ident())
        with contextlib.ExitStack() as deliveries:  # continues after a handler has raised
            for signal_number in reversed(received_signals):
                deliveries.callback(signal.raise_signal, signal_number)


def is_termination_deferred() -> bool:
    """Return whether any thread is in a `defer_termination` block."""
    return bool(_deferring_threads)


@contextlib.contextmanager
def interrupt_once() -> Iterator[Callable[[], None]]:
    """Turn the first termination signal in a ``with`` block into KeyboardInterrupt, and drop all later ones.

    Yields a function after whose call the first one is dropped too.
    """
    is_armed = True

    def disarm() -> None:
        nonlocal is_armed
        is_armed = False

    def interrupt(_signal_number: int, _frame: FrameType | None) -> None:
        if is_armed:
            disarm()
            raise KeyboardInterrupt

    with _handle_signals(TERMINATION_SIGNALS, interrupt):
        yield disarm


@contextlib.contextmanager
def _handle_signals(
    signal_numbers: Iterable[signal.Signals], handler: Callable[[int, FrameType | None], None]
) -> Iterator[None]:
    """Install a handler for a ``with`` block. A signal that is ignored, as under nohup, stays ignored."""
    with contextlib.ExitStack() as restorations:
        if threading.current_thread() is threading.main_thread():
            for signal_number in signal_numbers:
                if (previous_handler := signal.getsignal(signal_number)) not in {signal.SIG_IGN, None}:
                    restorations.callback(signal.signal, signal_number, previous_handler)
                    signal.signal(signal_number, handler)
        yield
