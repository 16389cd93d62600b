"""Runs the supervisor in this process: takes its lock, and handles its signals."""

from __future__ import annotations

import logging
import signal
from contextlib import ExitStack

from sage_cluster.config_manager import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.errors import ConfigNotFoundError, SageError
from sage_cluster.nodes.program import ON_NODE
from sage_cluster.operation import SUPERVISE_OPERATION, SUPERVISE_SERVICE_OPERATION
from sage_cluster.operations.operations import PREEMPT_SIGNAL
from sage_cluster.provisioning.prepare import import_installers
from sage_cluster.state.lock import LockTimeoutError, make_lock_open_error
from sage_cluster.supervision.supervisor import Supervisor
from sage_cluster.supervisor_process import HOLDER_LOOKUP_TIMEOUT_SECONDS, START_TIMEOUT_SECONDS, SupervisorProcess
from sage_cluster.waiting import wait_until

log = logging.getLogger(__name__)


def run_supervisor(process: SupervisorProcess, *, is_service: bool = False) -> None:
    """Run the supervisor until it receives SIGTERM or SIGINT, or until the configuration file is removed.

    Set ``is_service`` when running as a systemd service. If another supervisor is running, a service waits for it
    to exit, and any other caller gets a SageError. A service also keeps running after the cluster is stopped.
    """
    ON_NODE.read_all()
    import_installers()
    config_manager = ConfigManager(process.config_path)
    config_manager.load()  # a missing or broken file fails now, not after the wait
    while is_service and not wait_until(
        lambda: not process.is_running(), START_TIMEOUT_SECONDS, interval_seconds=HOLDER_LOOKUP_TIMEOUT_SECONDS
    ):
        log.warning("%s: another supervisor is running; waiting for it to exit", process.config_path)
    stop_signals = {signal.SIGTERM, signal.SIGINT}
    with ExitStack() as stack:
        # The lock's holder may be signalled at once, so block signals until their handlers are installed.
        signal.pthread_sigmask(signal.SIG_BLOCK, stop_signals)
        stack.callback(signal.pthread_sigmask, signal.SIG_UNBLOCK, stop_signals)
        # Read the configuration before taking the lock: a supervisor that holds it must survive a broken file.
        context = ClusterContext.of(config_manager)
        try:
            supervisor = Supervisor(
                context,
                process.states_file.write_without_lock,
                process.lock.refresh_recorded_holder,
                is_service=is_service,
            )
        except ConfigNotFoundError:  # the file was just removed, which always makes a supervisor exit
            return
        try:
            stack.enter_context(
                process.lock.hold_exclusively(SUPERVISE_SERVICE_OPERATION if is_service else SUPERVISE_OPERATION)
            )
        except LockTimeoutError as error:
            raise SageError(
                f"process {process.pid()} supervises this cluster already",
                where=str(process.config_path),
                fix="let it continue, or stop the cluster first",
            ) from error
        except OSError as error:
            raise make_lock_open_error("supervisor", process.lock.path, error) from error
        process.states_file.path.unlink(missing_ok=True)  # left by a killed supervisor
        for signal_number in stop_signals:
            signal.signal(signal_number, lambda *_: supervisor.stop())
        signal.signal(PREEMPT_SIGNAL, lambda *_: supervisor.yield_to_operator())
        signal.pthread_sigmask(signal.SIG_UNBLOCK, stop_signals)
        try:
            supervisor.run()
        finally:
            process.states_file.path.unlink(missing_ok=True)
