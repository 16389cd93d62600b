"""Faults of the ports, directories and programs that Ray needs on a node."""

from __future__ import annotations

import errno
import shutil
import socket
import subprocess
import time
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node import lease, ownership, processes
from sage_lab.faults.on_node.as_user import chown_to_cluster_user
from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect, require_no_backup
from sage_lab.faults.on_node.sockets import find_listeners

STALE_SESSION_NAME = "session_2020-01-01_00-00-00_000000_1"
LATEST_SESSION_LINK_NAME = "session_latest"


class OccupiedPort(Effect):
    """Occupies ``port`` with a listening process."""

    needs_background_process = True

    def prepare(self) -> dict[str, Any]:
        port_listeners = find_listeners(int(self.plan["port"]))
        if port_listeners:
            raise CannotApplyFaultError(f"port {self.plan['port']} is taken already, by process {port_listeners[0][0]}")
        return {}

    def keep_active(self) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as server_socket:
            server_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            server_socket.bind(("0.0.0.0", int(self.plan["port"])))  # noqa: S104 - all interfaces, like a server
            server_socket.listen(64)
            while True:
                time.sleep(3600)  # until it is killed

    def why_not_effective(self) -> str:
        background_process = lease.find_background_process(self.fault_id)
        pids = [pid for pid, _ in find_listeners(int(self.plan["port"]))]
        return (
            ""
            if background_process and pids == [background_process[0]]
            else f"port {self.plan['port']} is held by {pids or 'no process'}"
        )

    def why_not_recovered(self) -> str:
        return "the holder of the port still runs" if lease.find_background_process(self.fault_id) else ""


class StaleSession(Effect):
    """Creates the files of a crashed Ray session in ``directory``, and marks that session as the latest one."""

    @property
    def _temp_dir(self) -> Path:
        return Path(self.plan["directory"])

    def prepare(self) -> dict[str, Any]:
        latest_session_link = self._temp_dir / LATEST_SESSION_LINK_NAME
        if (self._temp_dir / STALE_SESSION_NAME).exists():
            raise CannotApplyFaultError(f"{self._temp_dir / STALE_SESSION_NAME} is there already")
        return {
            "made": not self._temp_dir.exists(),
            "latest": str(latest_session_link.readlink()) if latest_session_link.is_symlink() else "",
        }

    def apply(self) -> None:
        session_directory = self._temp_dir / STALE_SESSION_NAME
        for name in ("sockets", "logs"):
            (session_directory / name).mkdir(parents=True)
        for name in ("raylet", "plasma_store"):
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as server_socket:
                server_socket.bind(str(session_directory / "sockets" / name))
        (session_directory / "node_ip_address.json").write_text('{"node_ip_address": "192.0.2.1"}', encoding="utf-8")
        self._set_latest_session_link(str(session_directory))
        for path in [
            session_directory,
            *session_directory.rglob("*"),
            *([self._temp_dir] if self.plan["made"] else []),
        ]:
            chown_to_cluster_user(path)

    def heal(self) -> None:
        """Remove the fake session directory.

        If Ray has started a real session in the meantime, the ``session_latest`` link is left unchanged.
        """
        session_directory, latest_session_link = (
            self._temp_dir / STALE_SESSION_NAME,
            self._temp_dir / LATEST_SESSION_LINK_NAME,
        )
        if session_directory.exists():
            shutil.rmtree(session_directory)
        if latest_session_link.is_symlink() and str(latest_session_link.readlink()) == str(session_directory):
            latest_session_link.unlink()
            if self.plan["latest"]:
                self._set_latest_session_link(self.plan["latest"])
        if self.plan["made"] and self._temp_dir.is_dir() and not any(self._temp_dir.iterdir()):
            self._temp_dir.rmdir()

    def why_not_effective(self) -> str:
        latest_session_link = self._temp_dir / LATEST_SESSION_LINK_NAME
        latest_session = str(latest_session_link.readlink()) if latest_session_link.is_symlink() else "nothing"
        return (
            ""
            if latest_session == str(self._temp_dir / STALE_SESSION_NAME)
            else f"the latest session is {latest_session}"
        )

    def why_not_recovered(self) -> str:
        return (
            f"{self._temp_dir / STALE_SESSION_NAME} is still there"
            if (self._temp_dir / STALE_SESSION_NAME).exists()
            else ""
        )

    def _set_latest_session_link(self, target: str) -> None:
        temporary_link = self._temp_dir / f"{LATEST_SESSION_LINK_NAME}.{self.fault_id}"
        temporary_link.symlink_to(target)
        chown_to_cluster_user(temporary_link)  # stopping the cluster removes only links that its user owns
        temporary_link.replace(self._temp_dir / LATEST_SESSION_LINK_NAME)


class EmptiedTempDir(Effect):
    """Empties Ray's temporary directory, ``directory``, while the raylet runs.

    Healing does not restore the files. Ray recreates them only when it restarts.
    """

    @property
    def _marker_file(self) -> Path:
        """The path of the marker file that this fault creates after emptying Ray's temporary directory.

        Missing session files alone do not prove that the fault was injected, because a normal cluster shutdown also
        deletes them.
        """
        return Path(self.plan["directory"], f".sage-fault-{self.fault_id}")

    def prepare(self) -> dict[str, Any]:
        temp_dir = Path(self.plan["directory"])
        entry_names = [path.name for path in temp_dir.iterdir()] if temp_dir.is_dir() else []
        if not ownership.find_by_role("raylet"):
            raise CannotApplyFaultError(f"no raylet of user {processes.CLUSTER_USER} runs here")
        if entry_names and LATEST_SESSION_LINK_NAME not in entry_names:
            raise CannotApplyFaultError(f"{temp_dir} is not Ray's temp dir: it has no {LATEST_SESSION_LINK_NAME}")
        if ownership.read_own_directories() is not None:  # others may keep files there too
            sessions = ownership.list_running_sessions(temp_dir)
            if not sessions:
                raise CannotApplyFaultError(f"the lab's raylet has no session in {temp_dir}")
            entry_names = [name for name in entry_names if (temp_dir / name).resolve().name in sessions]
        return {"made": not temp_dir.exists(), "entries": entry_names}

    def apply(self) -> None:
        if self.plan["made"]:
            self._marker_file.parent.mkdir(parents=True)
        for path in (self._marker_file.parent / name for name in self.plan["entries"]):
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path, ignore_errors=True)  # Ray writes new logs meanwhile
            else:
                path.unlink(missing_ok=True)
        self._marker_file.touch()

    def heal(self) -> None:
        self._marker_file.unlink(missing_ok=True)
        if self.plan["made"] and self._marker_file.parent.is_dir() and not any(self._marker_file.parent.iterdir()):
            self._marker_file.parent.rmdir()

    def why_not_effective(self) -> str:
        session_directories = (
            self._marker_file.parent / name for name in self.plan["entries"] if name != LATEST_SESSION_LINK_NAME
        )
        raylet_socket_paths = [
            str(socket_path)
            for session_directory in session_directories
            for socket_path in session_directory.glob("sockets/raylet")
        ]
        return (
            f"{raylet_socket_paths[0]} is still there"
            if raylet_socket_paths
            else ""
            if self._marker_file.exists()
            else "nothing was deleted"
        )

    def why_not_recovered(self) -> str:
        return f"{self._marker_file} is still there" if self._marker_file.exists() else ""


class MissingPath(Effect):
    """Renames ``path``, so that it appears to be missing."""

    @property
    def _backup_path(self) -> Path:
        path = Path(self.plan["path"])
        return path.with_name(f"{path.name}.sage-fault-{self.fault_id}")

    def prepare(self) -> dict[str, Any]:
        if not Path(self.plan["path"]).exists():
            raise CannotApplyFaultError(f"{self.plan['path']} is not there")
        require_no_backup(Path(self.plan["path"]))
        return {}

    def apply(self) -> None:
        _move_path(Path(self.plan["path"]), self._backup_path)

    def heal(self) -> None:
        """Restore ``path`` from its backup, overwriting anything at that path. A half-copied backup is deleted."""
        if _get_partial_copy_path(self._backup_path).exists():
            shutil.rmtree(_get_partial_copy_path(self._backup_path))
        if not self._backup_path.exists():
            return
        path = Path(self.plan["path"])
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)
        _move_path(self._backup_path, path)

    def why_not_effective(self) -> str:
        return f"{self.plan['path']} is there" if Path(self.plan["path"]).exists() else ""

    def why_not_recovered(self) -> str:
        is_restored = Path(self.plan["path"]).exists() and not self._backup_path.exists()
        return "" if is_restored else f"{self.plan['path']} has not been restored"


class WrongRayVersion(MissingPath):
    """Replaces the ray executable at ``path`` with a wrapper that reports ``version``."""

    def apply(self) -> None:
        super().apply()
        path = Path(self.plan["path"])
        python_path = path.with_name("python")
        version_literal = repr(self.plan["version"])
        wrapper_code = (
            "import importlib.metadata as m, sys, ray; true = m.version; "
            f"m.version = lambda name: {version_literal} if name == 'ray' else true(name); "
            f"ray.__version__ = {version_literal}; "
            "from ray.scripts.scripts import main; sys.argv[0] = 'ray'; sys.exit(main())"
        )
        path.write_text(f'#!/bin/sh\nexec {python_path} -c "{wrapper_code}" "$@"\n', encoding="utf-8")
        path.chmod(0o755)

    def why_not_effective(self) -> str:
        path = str(Path(self.plan["path"]))
        result = subprocess.run([path, "--version"], capture_output=True, text=True, check=False, timeout=20)
        output_words = result.stdout.split() or result.stderr.split()
        return (
            ""
            if output_words and output_words[-1] == self.plan["version"]
            else f"{path} reports {' '.join(output_words[-20:])}"
        )


def _move_path(source: Path, target: Path) -> None:
    """Move ``source`` to ``target``, by renaming it if possible and by copying it otherwise.

    Copying is needed on overlayfs, which cannot rename a directory of a lower layer. The copy has a temporary name
    until it is complete, so an interruption never leaves a partial ``target``.
    """
    try:
        source.rename(target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise CannotApplyFaultError(f"{source} cannot be moved: {error.strerror}") from error
    else:
        return
    copy_command = ["cp", "--archive", "-T", "--", str(source), str(_get_partial_copy_path(target))]
    result = subprocess.run(copy_command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise CannotApplyFaultError(f"{source} cannot be moved: {result.stderr.strip()}")
    _get_partial_copy_path(target).rename(target)
    shutil.rmtree(source)


def _get_partial_copy_path(target: Path) -> Path:
    """Return the temporary path for a copy in progress. The finished copy is renamed to ``target``."""
    return target.with_name(f"{target.name}.part")
