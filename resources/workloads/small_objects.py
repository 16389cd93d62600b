"""Objects of 1 MB that all fit in the object stores, which tasks on all nodes read and replace.

Use it where a stall must come from the fault: `objects` keeps Ray spilling, which can overload a small lab.
"""

from objects import EVERY_SECONDS, HeldObjects  # noqa: F401 - the driver reads the interval

held = HeldObjects(size=1_000_000)
begin, answer = held.begin, held.answer
