"""Redirects Python warnings to Robot's log.

Tests of invalid configurations cause warnings on purpose, and those should not appear on the console.
"""

from __future__ import annotations

import logging


def redirect_warnings_to_log() -> None:
    """Send Python warnings, such as configuration warnings, to the log instead of the console."""
    logging.captureWarnings(True)
    logger = logging.getLogger("py.warnings")
    if _downgrade_to_info not in logger.filters:
        logger.addFilter(_downgrade_to_info)


def _downgrade_to_info(record: logging.LogRecord) -> bool:
    record.levelno, record.levelname = logging.INFO, logging.getLevelName(logging.INFO)
    return True
