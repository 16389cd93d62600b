"""The paths of the state files that the managers keep beside a configuration file."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path


@dataclass(frozen=True)
class StatePaths:
    """The paths for one configuration file, with links resolved: two links to one file are one cluster."""

    journal: Path
    journal_lock: Path
    wanted: Path
    intent: Path
    definition: Path
    operation_lock: Path
    supervisor_lock: Path
    supervisor_states: Path
    supervisor_log: Path
    former_journal: Path | None = None
    """The first release's journal path, if it differs."""

    @classmethod
    def beside(cls, config_path: Path) -> StatePaths:
        """The state paths for a configuration file, which need not exist."""
        config = Path(os.path.realpath(config_path))
        # `config.yaml` and `config.yml` side by side are two clusters.
        present = cls._from_base_name(config, config.stem if config.suffix == ".yaml" else f".{config.name}")
        # The first release named the files by the stem, and followed no link.
        given = Path(os.path.realpath(config_path.parent), config_path.name)
        former = cls._from_base_name(given, given.stem)
        is_anothers = given.suffix != ".yaml" and os.path.lexists(given.with_suffix(".yaml"))
        if former == present or is_anothers or not former._has_journal():
            return present
        # Its supervisor may still hold the lock there, so that cluster keeps its files where they are.
        return replace(present, former_journal=former.journal) if present._has_journal() else former

    @classmethod
    def _from_base_name(cls, config: Path, base: str) -> StatePaths:
        return cls(
            journal=config.with_name(f"{base}.journal.jsonl"),
            journal_lock=config.with_name(f".{config.name}.journal"),
            wanted=config.with_name(f".{config.name}.wanted"),
            intent=config.with_name(f".{config.name}.intent"),
            definition=config.with_name(f".{config.name}.private") / "definition.secret",
            operation_lock=config.with_name(f".{config.name}.operation"),
            supervisor_lock=config.with_name(f".{config.name}.supervisor"),
            supervisor_states=config.with_name(f"{base}.supervisor.json"),
            supervisor_log=config.with_name(f"{base}.supervisor.log"),
        )

    @property
    def older_journal(self) -> Path:
        return self.journal.with_suffix(".old.jsonl")

    def files(self) -> list[Path]:
        """All paths, whether or not a file is there."""
        return [self.older_journal, self.definition.parent, *filter(None, vars(self).values())]

    def _has_journal(self) -> bool:
        return os.path.lexists(self.journal) or os.path.lexists(self.older_journal)
