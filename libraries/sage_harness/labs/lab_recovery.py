"""Returns a lab to its own configuration after a test run that was killed, or that skipped its teardown."""

from __future__ import annotations

import fcntl
import shutil
import stat
from contextlib import closing, suppress
from pathlib import Path

from robot.api import logger

from sage_cli.atomic_file import replace_file
from sage_cluster import ClusterManager, ConfigManager, SageError
from sage_lab import Lab, LabError
from sage_lab.expiry import cancel_expiry
from sage_lab.faults import heal_all
from sage_lab.machine.lock import try_lock

BACKUP_FILE_NAME = "before-run.yaml"
LEFT_CONFIG_FILE_NAME = "earlier-run.yaml"
"""Both names avoid "config": a test fails if the managers seem to have left such a file."""
WAIT_SECONDS = 60.0
"""The timeout for healing a fault, and for an operation that the earlier run's supervisor has begun."""


class ConfigBackup:
    """A copy of a lab's configuration on disk, made before a run changes it.

    Each run on the lab holds a shared lock on the copy. A copy without a lock was left by a run that has ended.
    """

    def __init__(self, config_path: Path) -> None:
        self._config_path = config_path
        self._config_at_start = config_path.read_bytes()
        self._path = config_path.with_name(BACKUP_FILE_NAME)
        if not self._path.exists():
            replace_file(self._path, self._config_at_start, mode=stat.S_IMODE(config_path.stat().st_mode))
        self._file = self._path.open("r+b")
        fcntl.flock(self._file, fcntl.LOCK_SH)

    def restore(self) -> None:
        """Undo this run's changes. The last of several runs on a lab restores the lab's own configuration."""
        with self._file:
            if try_lock(self._file) and self._path.exists():
                self._path.replace(self._config_path)
            else:
                self._config_path.write_bytes(self._config_at_start)

    def leave_to_next_run(self) -> None:
        """Keep the changed configuration until the next run calls `recover_lab`."""
        self._file.close()


def recover_lab(lab: Lab) -> None:
    """If an earlier run did not clean up, heal its faults, stop its cluster and restore the lab's configuration.

    Raises LabError if the nodes cannot be made ready. The next call then tries again.
    """
    backup_path = lab.config_path.with_name(BACKUP_FILE_NAME)
    if not backup_path.exists():
        return
    with backup_path.open("r+b") as backup:
        if not try_lock(backup):
            return
        cancel_expiry(lab.directory)  # a pytest session may use a warm lab, and does not claim it
        left_path = shutil.copy(lab.config_path, lab.config_path.with_name(LEFT_CONFIG_FILE_NAME))
        logger.warn(
            f"an earlier test run did not clean up the lab {lab.name}: healing its faults, stopping its cluster and "
            f"restoring the lab's configuration; the replaced one is kept as {left_path}"
        )
        _repair_nodes(lab)
        # Stop first: only the earlier run's configuration has the directories of its cluster.
        problem = lab.inside(lambda: _stop_cluster(lab), resolve_names=True)
        backup_path.replace(lab.config_path)
        if problem:  # the run may have been testing a broken configuration
            logger.warn(f"the earlier run's cluster could not be stopped with that run's configuration: {problem}")
            if problem := lab.inside(lambda: _stop_cluster(lab), resolve_names=True):
                logger.warn(f"nor with the lab's own: {problem}")


def _repair_nodes(lab: Lab) -> None:
    """Heal all faults, and power on and plug in any node that was left off or unplugged without a fault."""
    heal_all(lab, WAIT_SECONDS * lab.slowdown)
    for node in lab.nodes:
        with suppress(LabError):  # check_ready names the node, and the command that starts it
            if node.health().state == "stopped":
                node.power_on()
            if not node.health().plugged:
                node.plug()
    lab.check_ready()


def _stop_cluster(lab: Lab) -> str:
    """Stop the cluster and its supervisor. Return the error message, or an empty string on success."""
    try:
        with closing(ClusterManager(ConfigManager(lab.config_path))) as cluster:
            result = cluster.stop_cluster(wait=WAIT_SECONDS * lab.slowdown)
    except SageError as error:
        return str(error)
    return "" if result.success else result.message
