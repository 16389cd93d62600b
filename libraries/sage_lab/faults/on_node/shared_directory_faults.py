"""A fault that makes the contents of the nodes' shared directory disappear."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node.disk_faults import UnwritableDirectory

_FAULT_FILE_PREFIX = ".sage-fault-"


class VanishedDirectory(UnwritableDirectory):
    """Makes ``directory`` empty and unwritable, as if its file system had been unmounted.

    The files are moved into a hidden subdirectory. A file that disappears during the move is skipped, because another
    node may be moving the same shared files.
    """

    def __init__(self, fault: str, plan: dict[str, Any]) -> None:
        super().__init__(fault, plan)
        self._hidden_directory = Path(plan["directory"], f"{_FAULT_FILE_PREFIX}{fault}-hidden")

    def apply(self) -> None:
        super().apply()
        self._hidden_directory.mkdir(mode=0o700, exist_ok=True)
        _move_entries(self._hidden_directory.parent, self._hidden_directory)

    def heal(self) -> None:
        with suppress(FileNotFoundError):
            _move_entries(self._hidden_directory, self._hidden_directory.parent)
            self._hidden_directory.rmdir()
        super().heal()

    def why_not_effective(self) -> str:
        return (
            next(
                (f"{path} is still there" for path in _list_entries_except_fault_files(self._hidden_directory.parent)),
                "",
            )
            or super().why_not_effective()
        )

    def why_not_recovered(self) -> str:
        return (
            f"{self._hidden_directory} is still there"
            if self._hidden_directory.exists()
            else super().why_not_recovered()
        )


def _list_entries_except_fault_files(directory: Path) -> list[Path]:
    return [path for path in directory.iterdir() if not path.name.startswith(_FAULT_FILE_PREFIX)]


def _move_entries(source: Path, target: Path) -> None:
    for path in _list_entries_except_fault_files(source):
        with suppress(FileNotFoundError):
            path.rename(target / path.name)
