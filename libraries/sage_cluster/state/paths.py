"""The paths of the state files that sage-cluster stores next to a configuration file."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path


@dataclass(frozen=True)
class StatePaths:
    """The paths of the state files that belong to a configuration file.

    Symbolic links are resolved, so all links to the same configuration file share their state.
    """

    journal: Path
    journal_lock: Path
    wanted: Path
    intent: Path
    definition: Path
    operation_lock: Path
    supervisor_lock: Path
    supervisor_states: Path
    supervisor_log: Path
    legacy_journal: Path | None = None
    """The journal path that the first release used, if it differs from the current path."""

    @classmethod
    def for_config(cls, config_path: Path) -> StatePaths:
        """Return the paths of the state files for a configuration file. The configuration file need not exist."""
        real_config_path = Path(os.path.realpath(config_path))
        # `config.yaml` and `config.yml` in the same directory are different clusters.
        current_paths = cls._from_base_name(
            real_config_path,
            real_config_path.stem if real_config_path.suffix == ".yaml" else f".{real_config_path.name}",
        )
        # The first release named the files after the configuration file's stem, and did not follow symbolic links.
        unresolved_config_path = Path(os.path.realpath(config_path.parent), config_path.name)
        legacy_paths = cls._from_base_name(unresolved_config_path, unresolved_config_path.stem)
        has_same_stem_yaml_file = unresolved_config_path.suffix != ".yaml" and os.path.lexists(
            unresolved_config_path.with_suffix(".yaml")
        )
        if legacy_paths == current_paths or has_same_stem_yaml_file or not legacy_paths._has_journal():
            return current_paths
        # A supervisor of the first release may still hold its lock, so that cluster keeps using the legacy paths.
        return (
            replace(current_paths, legacy_journal=legacy_paths.journal)
            if current_paths._has_journal()
            else legacy_paths
        )

    @classmethod
    def _from_base_name(cls, config_path: Path, base_name: str) -> StatePaths:
        return cls(
            journal=config_path.with_name(f"{base_name}.journal.jsonl"),
            journal_lock=config_path.with_name(f".{config_path.name}.journal"),
            wanted=config_path.with_name(f".{config_path.name}.wanted"),
            intent=config_path.with_name(f".{config_path.name}.intent"),
            definition=config_path.with_name(f".{config_path.name}.private") / "definition.secret",
            operation_lock=config_path.with_name(f".{config_path.name}.operation"),
            supervisor_lock=config_path.with_name(f".{config_path.name}.supervisor"),
            supervisor_states=config_path.with_name(f"{base_name}.supervisor.json"),
            supervisor_log=config_path.with_name(f"{base_name}.supervisor.log"),
        )

    @property
    def rotated_journal(self) -> Path:
        return self.journal.with_suffix(".old.jsonl")

    def list_all_paths(self) -> list[Path]:
        """Return the paths of all state files, whether or not they exist."""
        return [self.rotated_journal, self.definition.parent, *filter(None, vars(self).values())]

    def _has_journal(self) -> bool:
        return os.path.lexists(self.journal) or os.path.lexists(self.rotated_journal)
