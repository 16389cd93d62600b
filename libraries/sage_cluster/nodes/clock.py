"""Compares a node's clock with this machine's clock."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import wraps
from typing import Any, ParamSpec, TypeVar, cast

Arguments = ParamSpec("Arguments")
ResponseT = TypeVar("ResponseT")
MAX_CLOCK_SKEW_SECONDS = 10.0


def warn_on_clock_skew(send_request: Callable[Arguments, ResponseT]) -> Callable[Arguments, ResponseT]:
    """Decorate a function that queries a node. A warning is added to the reply if the node's clock is wrong.

    The node reports its time in the reply's ``clock`` field. The decorator removes that field, and adds a warning if
    the time differs too much from the local clock.
    """

    @wraps(send_request)
    def wrapper(*args: Arguments.args, **kwargs: Arguments.kwargs) -> ResponseT:
        sent_at = time.time()
        answer: Any = send_request(*args, **kwargs)
        received_at, node_time = time.time(), answer.pop("clock", sent_at)
        if max(sent_at - node_time, node_time - received_at) > MAX_CLOCK_SKEW_SECONDS:
            answer.setdefault("warnings", []).append(
                f"its clock is {abs(node_time - received_at):.0f} s "
                f"{'behind' if node_time < sent_at else 'ahead of'} this "
                "machine's, which distorts the times in Ray's logs and metrics and can break TLS; "
                "synchronise both (timedatectl set-ntp true)"
            )
        return cast(ResponseT, answer)

    return wrapper
