"""Finds the cluster's tokens, configuration file and state files, so that they are never uploaded.

Filename patterns cannot detect these files, because they can have any name.
"""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from sage_cluster.config.exposure import TOKENS_DIRECTORY
from sage_cluster.config_manager import ConfigManager
from sage_cluster.state.auth_token import TOKEN_PATTERN
from sage_cluster.state.paths import StatePaths


@dataclass(frozen=True)
class ClusterSecrets:
    """Secrets that must not be uploaded.

    ``paths`` holds the resolved paths of private files. ``tokens`` holds values that no uploaded file may contain.
    """

    paths: frozenset[Path]
    tokens: tuple[bytes, ...] = field(repr=False)

    @classmethod
    def from_config(cls, config: ConfigManager | None) -> ClusterSecrets:
        """Find a cluster's configuration and state files, and read the local authentication tokens.

        The tokens come from the cluster's token file and from ~/.sage/tokens. Raises ConfigError.
        """
        token_files, private_paths, tokens = list(Path(TOKENS_DIRECTORY).expanduser().glob("*")), [], []
        if config:
            private_paths = [config.path, *StatePaths.for_config(config.path).list_all_paths()]
            private_paths += config.path.parent.glob(f".{config.path.name}.*")
            if token_path := config.load().cluster.auth_token_path:
                token_files.append(Path(token_path).expanduser())
        for file in token_files:
            with suppress(OSError):
                if file.is_file() and TOKEN_PATTERN.fullmatch(token := file.read_text("ascii", "replace").strip()):
                    tokens.append(token.encode())
        return cls(frozenset(Path(os.path.realpath(path)) for path in (*private_paths, *token_files)), tuple(tokens))
