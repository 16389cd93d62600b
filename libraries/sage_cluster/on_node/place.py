"""Declares where a function runs on a node whose Ray is in an image. Without an image, all run on the host."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Literal, TypeVar

    Function = TypeVar("Function", bound=Callable[..., object])
    Place = Literal["host", "container or host", "image", "new container", "awaited container"]


def runs_in(place: Place) -> Callable[[Function], Function]:
    """Mark a function that the controller calls.

    - "host": it needs no Ray. The host's Python, if there is one, runs it faster and without the engine.
    - "container or host": it must work although the image or the GPU driver is broken.
    - "image": it runs in the node's container or, without one, in a temporary container.
    - "new container": it starts Ray, so the node's container is created for it.
    - "awaited container": it begins once the node has a container.
    """

    def mark(function: Function) -> Function:
        function.place = place  # type: ignore[attr-defined]
        return function

    return mark


def get_place(function: Callable[..., object]) -> Place:
    """Return what `runs_in` has declared. There is no default, which a new function would get unnoticed."""
    place: Place = function.place  # type: ignore[attr-defined]
    return place
