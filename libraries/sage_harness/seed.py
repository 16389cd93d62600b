"""Random seeds that make a run reproducible."""

from __future__ import annotations

import secrets

from robot.api import logger

from sage_harness.invocation import SEED_VARIABLE, remember_seed


def choose_seed(requested_seed: str = "") -> int:
    """Return the requested seed, or a random seed if none was given. The seed is logged and printed."""
    seed = int(requested_seed) if requested_seed else secrets.randbelow(2**32)
    if not requested_seed:
        remember_seed(SEED_VARIABLE, seed)
    logger.info(f"seed {seed}; use the same seed to reproduce this run", also_console=True)
    return seed
