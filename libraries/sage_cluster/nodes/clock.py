"""Compares a node's clock with the controller's."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import wraps
from typing import Any, ParamSpec, TypeVar, cast

Arguments = ParamSpec("Arguments")
Answer = TypeVar("Answer")
MAX_SKEW_SECONDS = 10.0


def warns_of_skew(request: Callable[Arguments, Answer]) -> Callable[Arguments, Answer]:
    """Replace the ``clock`` in a node's answer by a warning, if it lies well outside the time of the request."""

    @wraps(request)
    def timed(*args: Arguments.args, **kwargs: Arguments.kwargs) -> Answer:
        sent = time.time()
        answer: Any = request(*args, **kwargs)
        received, clock = time.time(), answer.pop("clock", sent)
        if max(sent - clock, clock - received) > MAX_SKEW_SECONDS:
            answer.setdefault("warnings", []).append(
                f"its clock is {abs(clock - received):.0f} s {'behind' if clock < sent else 'ahead of'} this "
                "machine's, which distorts the times in Ray's logs and metrics and can break TLS; "
                "synchronise both (timedatectl set-ntp true)"
            )
        return cast(Answer, answer)

    return timed
