"""Run a user-supplied shell command as a check. The command runs locally and can reach the lab's network."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import suppress

from sage_harness.redaction import redact
from sage_harness.waiting import scale_seconds
from sage_results.recording.verdict import InconclusiveError

CHECK_TIMEOUT_SECONDS = 60.0
CANNOT_RUN_EXIT_CODES = (126, 127)
MAX_OUTPUT_CHARACTERS = 1000
DURING_FAULT_LABEL, AFTER_RECOVERY_LABEL = "during the fault", "after the recovery"


def run_check_command(command: str, env_vars: Mapping[str, str], phase_label: str) -> str:
    """Run a shell command as a check. Return a failure message, or an empty string if the check passes.

    Raises InconclusiveError if the shell cannot run the command.
    """
    if not command:
        return ""
    environ = {**os.environ, **env_vars, "no_proxy": "*", "NO_PROXY": "*"}  # no proxy reaches the lab
    exit_status, timeout_seconds = None, scale_seconds(CHECK_TIMEOUT_SECONDS)
    # Capture the output in a file, because a pipe would stay open until every child of the command exits.
    with tempfile.TemporaryFile() as output_file:
        with subprocess.Popen(
            ["sh", "-c", command],
            env=environ,
            stdin=subprocess.DEVNULL,
            stdout=output_file,
            stderr=output_file,
            process_group=0,
        ) as process:
            try:
                with suppress(subprocess.TimeoutExpired):
                    exit_status = process.wait(timeout_seconds)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        output_file.seek(0)
        output = redact(output_file.read().decode(errors="replace")).strip()[-MAX_OUTPUT_CHARACTERS:] or "no output"
    if exit_status in CANNOT_RUN_EXIT_CODES:
        raise InconclusiveError(f"the check '{redact(command)}' cannot run on this machine: {output}; check its path")
    outcome = f"did not end within {timeout_seconds:g} s" if exit_status is None else f"ended with status {exit_status}"
    return "" if exit_status == 0 else f"{phase_label}, the check '{redact(command)}' {outcome}: {output}"
