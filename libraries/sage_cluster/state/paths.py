"""The paths of the state files that sage-cluster stores next to a configuration file."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from sage_cluster.state.migration import migrate_paths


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
    """A journal under another name, whose events precede those of ``journal``. It is only read."""

    @classmethod
    def for_config(cls, config_path: Path) -> StatePaths:
        """Return the paths of the state files for a configuration file. The configuration file need not exist."""
        real_config_path = Path(os.path.realpath(config_path))
        # `config.yaml` and `config.yml` in the same directory are different clusters.
        current_paths = cls.from_base_name(
            real_config_path,
            real_config_path.stem if real_config_path.suffix == ".yaml" else f".{real_config_path.name}",
        )
        return migrate_paths(config_path, current_paths)

    @classmethod
    def from_base_name(cls, config_path: Path, base_name: str) -> StatePaths:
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
