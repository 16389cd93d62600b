"""Warns when shell syntax in an ``env`` value, such as ``$HOME``, will not be expanded."""

from __future__ import annotations

import re
from collections.abc import Iterator

from sage_cluster.config.schema import Config

SHELL_EXPANSION_PATTERN = re.compile(r"\$\{?[A-Za-z_]|(^|:)~(/|$)")


def iter_unexpanded_variable_warnings(config: Config) -> Iterator[str]:
    """Yield a warning for each ``env`` value whose `$` or `~` will reach Ray unexpanded.

    A node is skipped if its ``expand_env`` is set, whether to true or false. A warning shows the variable's name, but
    never its value.
    """
    all_node_settings = [config.head, *map(config.worker_settings, config.workers)]
    names_with_unexpanded_values = (
        name
        for node_settings in all_node_settings
        if node_settings.expand_env is None
        for name, value in node_settings.env.items()
        if SHELL_EXPANSION_PATTERN.search(value)
    )
    for name in dict.fromkeys(names_with_unexpanded_values):
        yield (
            f"{name} in env has '$' or '~', and reaches Ray as it is written; "
            "set expand_env to true beside it to expand these on the node, or to false to keep them"
        )
