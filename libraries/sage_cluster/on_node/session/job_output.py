"""Tells the files that jobs wrote in a Ray session from those that Ray unpacked there.

Ray keeps no list of a package's files. But it creates a lock file before it unpacks one, and logs the package's size
afterwards, before any job may use it. A file that last changed between those two moments is Ray's. Without that
evidence, all files count as a job's.
"""

from __future__ import annotations

import calendar
import hashlib
import os
import re
import shutil
import stat
import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

PACKAGE_PARENTS = ("runtime_resources/working_dir_files", "runtime_resources/py_modules_files")
ARTIFACTS_DIR_NAME = "artifacts"
UNPACKED_LINE_PATTERN = re.compile(r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d),(\d{3})\s.* Added URI (.+) with size (\d+)$")
PACKAGE_SUFFIX_PATTERN = re.compile(r"\.(zip|whl|tgz|tar\.\w+)$")
TIME_ZONE_STEP_SECONDS = 900
"""The log has local times of an unknown zone. All zones differ by multiples of this."""
MAX_UNPACK_SECONDS = 600
LOG_RESOLUTION_SECONDS = 0.001


def isolate_job_files(session_dir: Path, mount_points: Collection[str]) -> list[Path]:
    """Delete unchanged uploads, uv's environments and bytecode, and return the paths at which files of jobs remain.

    The session must have ended, and still have its logs. Links and ``mount_points`` are not entered.
    """
    records_by_name: dict[str, list[tuple[float, int]]] | None = None
    places = [session_dir / ARTIFACTS_DIR_NAME]
    for parent in (session_dir / name for name in PACKAGE_PARENTS):
        if os.path.islink(parent) or os.path.islink(parent.parent):
            continue  # only the link goes with the session
        try:
            entries = list(parent.iterdir())
        except OSError:
            if os.path.isdir(parent):
                places.append(parent)
            continue
        locks = {_strip_suffix(path.stem): path for path in entries if path.suffix == ".lock"}
        for path in entries:
            _delete_uv_environment(path / ".venv", mount_points)
            if os.path.isdir(path) and (lock := locks.get(path.name)):
                records_by_name = _read_unpack_records(session_dir) if records_by_name is None else records_by_name
                with suppress(OSError):
                    records = records_by_name.get(_normalize(path.name), [])
                    for unpacked_path in _list_unpacked_files(path, lock.stat().st_mtime, records, mount_points):
                        with suppress(OSError):
                            os.unlink(unpacked_path)
        # Ray's own files here are the locks, and the archive of a download that was interrupted.
        rays_files = {path for lock in locks.values() for path in (lock, lock.with_suffix(""))}
        places += [path for path in entries if path not in rays_files]
    return [place for place in places if _drop_bytecode_and_empty_directories(str(place), mount_points)]


def list_written_files(session_dir: Path, package_dir: Path, mount_points: Collection[str]) -> list[str]:
    """Return the regular files that jobs wrote in one upload of a running session. Nothing is changed."""
    unpacked: set[str] = set()
    for lock in package_dir.parent.glob("*.lock"):
        if _strip_suffix(lock.stem) == package_dir.name:
            records = _read_unpack_records(session_dir).get(_normalize(package_dir.name), [])
            unpacked = set(_list_unpacked_files(package_dir, lock.stat().st_mtime, records, mount_points))
    paths = (path for path, _ in _iter_regular_files(str(package_dir), {*mount_points, f"{package_dir}/.venv"}))
    return [path for path in paths if path not in unpacked and not ("/__pycache__/" in path and path.endswith(".pyc"))]


def has_places_of_jobs(session_dir: Path) -> bool:
    """Return whether a session has an upload or artifacts, without the slow search for files that jobs wrote."""
    return any(any(session_dir.glob(f"{parent}/*")) for parent in (*PACKAGE_PARENTS, ARTIFACTS_DIR_NAME))


def _delete_uv_environment(environment: Path, mount_points: Collection[str]) -> None:
    """Delete the packages that `uv run` installs into a working directory."""
    if (
        os.path.isfile(environment / "pyvenv.cfg")
        and _is_plain_directory(str(environment.parent), mount_points)
        and not any(Path(mount_point).is_relative_to(environment) for mount_point in mount_points)
    ):
        shutil.rmtree(environment, ignore_errors=True)  # leaves a link alone


def _strip_suffix(package_name: str) -> str:
    return PACKAGE_SUFFIX_PATTERN.sub("", package_name)


def _normalize(name: str) -> str:
    return re.sub(r"[\W_]", "", name)


def _list_directory_names(uri: str) -> set[str]:
    """Return the normalized names that Ray's versions give to the directory of a package."""
    digest = hashlib.sha1(uri.encode(), usedforsecurity=False).hexdigest()
    names = [uri, f"{uri.partition(':')[0]}_{digest}"]
    if uri.lower().startswith("gcs://") or uri.endswith(".whl"):  # the uploads of declared work have "GCS"
        names.append(uri.rpartition("/")[2])
    return {_normalize(_strip_suffix(name)) for name in names}


def _read_unpack_records(session_dir: Path) -> dict[str, list[tuple[float, int]]]:
    """Return the local time at which Ray had unpacked each package, and its bytes, by its directory's name."""
    records: dict[str, list[tuple[float, int]]] = {}
    for path in session_dir.glob("logs/runtime_env_setup-*.log*"):
        with suppress(OSError, ValueError), open(path, encoding="utf-8", errors="replace") as log:
            for line in log:
                if "Added URI" in line and (match := UNPACKED_LINE_PATTERN.match(line)):
                    local_time = calendar.timegm(time.strptime(match[1], "%Y-%m-%d %H:%M:%S")) + int(match[2]) / 1000
                    for name in _list_directory_names(match[3]):
                        records.setdefault(name, []).append((local_time + LOG_RESOLUTION_SECONDS, int(match[4])))
    return records


def _list_unpacked_files(
    package_dir: Path, locked_at: float, records: list[tuple[float, int]], mount_points: Collection[str]
) -> list[str]:
    if not records:
        return []
    # The earliest time that fits the log is never later than the true one, so an error keeps too much.
    seconds, package_bytes = min(((logged - locked_at) % TIME_ZONE_STEP_SECONDS, size) for logged, size in records)
    if seconds > MAX_UNPACK_SECONDS:  # more likely, the disk has another clock than the log
        return []
    size_by_path = {
        path: details.st_size
        for path, details in _iter_regular_files(str(package_dir), mount_points)
        if locked_at <= details.st_ctime <= locked_at + seconds  # unlike the mtime, a job cannot set it
    }
    is_plausible = sum(size for path, size in size_by_path.items() if not path.endswith(".pyc")) <= package_bytes
    return list(size_by_path) if is_plausible else []


def _is_plain_directory(path: str, mount_points: Collection[str]) -> bool:
    return path not in mount_points and not os.path.islink(path) and os.path.isdir(path)


def _iter_regular_files(root: str, mount_points: Collection[str]) -> Iterator[tuple[str, os.stat_result]]:
    for directory, subdirectories, names in os.walk(root) if _is_plain_directory(root, mount_points) else ():
        subdirectories[:] = [name for name in subdirectories if f"{directory}/{name}" not in mount_points]
        for path in (f"{directory}/{name}" for name in names):
            if stat.S_ISREG((details := os.lstat(path)).st_mode):
                yield path, details


def _drop_bytecode_and_empty_directories(root: str, mount_points: Collection[str]) -> bool:
    """Return whether anything is left of ``root``."""
    directories = []
    for directory, subdirectories, names in os.walk(root) if _is_plain_directory(root, mount_points) else ():
        subdirectories[:] = [name for name in subdirectories if f"{directory}/{name}" not in mount_points]
        directories.append(directory)
        for name in names if directory.endswith("/__pycache__") else ():
            if name.endswith(".pyc"):
                with suppress(OSError):
                    os.unlink(f"{directory}/{name}")
    for directory in reversed(directories):
        with suppress(OSError):
            os.rmdir(directory)
    return os.path.lexists(root)
