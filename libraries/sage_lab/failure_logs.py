"""Save the logs of a lab that failed to start, before the lab's directory is removed."""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Iterable
from pathlib import Path

from sage_lab.errors import LabError


def save_logs(error: BaseException, lab_directory: Path, log_paths: Iterable[Path]) -> None:
    """Copy a failed lab's logs to the results directory, and add their new location to ``error``.

    Logs inside ``lab_directory`` keep their relative paths. Logs that cannot be read are skipped.
    """
    destination = Path(os.environ.get("SAGE_RESULTS") or "results").absolute() / "failed-up" / lab_directory.name
    shutil.rmtree(destination, ignore_errors=True)  # logs of an earlier failure would be misleading
    for log_path in log_paths:
        copy_path = destination / (
            log_path.relative_to(lab_directory)
            if log_path.is_relative_to(lab_directory)
            else Path(log_path.parent.name, log_path.name)
        )
        with contextlib.suppress(OSError):  # a failed copy must not hide the original error
            content = log_path.read_bytes()
            copy_path.parent.mkdir(parents=True, exist_ok=True)
            copy_path.write_bytes(content)
            if isinstance(error, LabError):
                error.what, error.where, error.fix = (
                    text.replace(str(log_path), str(copy_path)) for text in (error.what, error.where, error.fix)
                )
    if not os.path.isdir(destination):  # noqa: PTH112 - Path.is_dir can raise PermissionError
        return
    if isinstance(error, LabError):
        error.fix = "; ".join(filter(None, (error.fix, f"the logs are kept in {destination}")))
    else:
        error.add_note(f"the logs are kept in {destination}")
