"""Records the cause of each incident in the journal, with the command that shows the evidence."""

from __future__ import annotations

import shlex

from sage_cluster.on_node.protocol import CauseReport
from sage_cluster.operations.journal import Journal
from sage_cluster.supervision.health import Health, HealthVerdict, NodeRecord, RepairAction

UNKNOWN_CAUSE = "unknown"
CAUSES_BEFORE_REBOOT = (UNKNOWN_CAUSE, "terminated", "agent died")
NODE_COMMAND_BY_CAUSE = {
    "reboot": "journalctl --boot -1 --lines 100",
    "out of memory": "sudo dmesg",
    "disk full": "df -h",
    "address changed": "ip -br address",
}
"""The commands for causes whose evidence is not in Ray's logs."""


def record_cause_from_verdict(journal: Journal, record: NodeRecord, verdict: HealthVerdict) -> None:
    """Begin or end the search for an incident's cause, and record a cause that the heartbeats show."""
    if verdict.state is Health.RUNNING:
        record.awaits_diagnosis, record.cause = False, None
    elif verdict.state is Health.LOST and verdict.repair is RepairAction.START:
        record.awaits_diagnosis |= record.cause is None
    elif verdict.state is Health.LOST:
        is_fenced_after_silence = verdict.repair and record.awaits_diagnosis and not _has_diagnosis(record)
        # A fence kills the raylet, and the node would take that for the cause.
        record.awaits_diagnosis = not verdict.repair and (record.awaits_diagnosis or record.cause is None)
        if record.cause is None or is_fenced_after_silence:
            report: CauseReport = {"node_id": "", "cause": verdict.cause or UNKNOWN_CAUSE, "detail": "", "log": ""}
            _record_cause(journal, record, report, ends_run=bool(verdict.repair))


def record_cause_of_stall(journal: Journal, record: NodeRecord, verdict: HealthVerdict) -> None:
    """Record the evident cause of a stall, if it has one. Ray still runs, so its current logs are the evidence."""
    if verdict.cause:
        report: CauseReport = {"node_id": "", "cause": verdict.cause, "detail": "", "log": ""}
        _write_diagnosis(journal, record, report, ends_run=False)


def record_cause_from_node(journal: Journal, record: NodeRecord) -> None:
    """Record the node's diagnosis if it explains the open incident, and says more than the cause so far."""
    if not record.awaits_diagnosis or not (diagnosis := record.diagnosis):
        return
    record.diagnosis, known = None, record.cause
    # Later exits are the work of a repair. Only a shutdown shows later: it first ends the raylet.
    is_shutdown = known and diagnosis["cause"] == "reboot" and known["cause"] in CAUSES_BEFORE_REBOOT
    if is_shutdown or not _has_diagnosis(record):
        _record_cause(journal, record, diagnosis, ends_run=True)


def record_unknown_cause(journal: Journal, record: NodeRecord, log_name: str) -> None:
    """Point to a log of the running Ray as the evidence. If the node is lost later, its cause replaces this one."""
    if record.cause is None:
        report: CauseReport = {"node_id": "", "cause": UNKNOWN_CAUSE, "detail": "", "log": log_name}
        _write_diagnosis(journal, record, report, ends_run=False)


def _has_diagnosis(record: NodeRecord) -> bool:
    """Return whether the incident's cause came from the node, which names the run that ended."""
    return bool(record.cause and record.cause["node_id"])


def _record_cause(journal: Journal, record: NodeRecord, report: CauseReport, *, ends_run: bool) -> None:
    record.cause = report
    _write_diagnosis(journal, record, report, ends_run=ends_run)


def _write_diagnosis(journal: Journal, record: NodeRecord, report: CauseReport, *, ends_run: bool) -> None:
    if node_command := NODE_COMMAND_BY_CAUSE.get(report["cause"]):
        arguments = ["ssh", record.name, node_command]
    else:
        arguments = [
            "logs",
            record.name,
            *["--previous"] * ends_run,
            *(["--log", report["log"]] if report["log"] else []),
        ]
    evidence = shlex.join(["sage-cluster", *arguments])
    journal.record("diagnosed", node=record.name, cause=report["cause"], detail=report["detail"], evidence=evidence)
