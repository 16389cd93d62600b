"""Random seeds that make a run reproducible."""

from __future__ import annotations

import secrets

from robot.api import logger


def choose_seed(given: str = "") -> int:
    """Return the given seed, or a new one, and show it in the log and on the console."""
    seed = int(given) if given else secrets.randbelow(2**32)
    logger.info(f"seed {seed}; the same seed gives the same again", also_console=True)
    return seed
