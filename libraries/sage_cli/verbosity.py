"""The verbosity options: `--quiet`, `--verbose`, and `--debug` for a log file."""

from __future__ import annotations

from collections.abc import Callable

import click

from sage_cli.command import CommandFunction, is_global_flag_set, make_global_flag

LOG_FORMAT = "%(asctime)s  %(name)s  %(message)s"


def wants_quiet() -> bool:
    """Return whether `--quiet` was passed to the current command."""
    return is_global_flag_set("--quiet")


def quiet_option() -> Callable[[CommandFunction], CommandFunction]:
    """Return a decorator that adds the `--quiet` flag to a command. Use `wants_quiet` to read its value."""
    return make_global_flag("--quiet", "-q", help="Print only failures.")


def log_options(package: str, more: str) -> Callable[[CommandFunction], CommandFunction]:
    """Return a decorator that adds the `--verbose` and `--debug` options to a command.

    ``package`` names the logger that both options enable. ``more`` names a second logger that only `--debug` enables.
    """

    def enable_verbose_output(_: click.Context, __: click.Parameter, is_set: bool) -> None:
        if is_set:
            _enable_loggers(None, package)

    def enable_debug_log(_: click.Context, __: click.Parameter, path: str | None) -> None:
        if path:
            _enable_loggers(path, package, more)

    verbose_option = click.option(
        "--verbose", "-v", is_flag=True, expose_value=False, callback=enable_verbose_output, help="Print every step."
    )
    debug_option = click.option(
        "--debug",
        type=click.Path(dir_okay=False, writable=True),
        metavar="FILE",
        expose_value=False,
        callback=enable_debug_log,
        help=f"Write a debug log, including that of {more}, to FILE.",
    )
    return lambda command: verbose_option(debug_option(command))


def _enable_loggers(path: str | None, *logger_names: str) -> None:
    """Send the output of the named loggers to a file, or to standard error if ``path`` is None."""
    import logging

    handler = logging.FileHandler(path, encoding="utf-8") if path else logging.StreamHandler()
    handler.setFormatter(logging.Formatter(LOG_FORMAT))
    for name in logger_names:
        logger = logging.getLogger(name)
        logger.setLevel(logging.DEBUG)
        logger.addHandler(handler)
