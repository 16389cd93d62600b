"""`sage-cluster job`: list, follow, stop and delete the cluster's jobs."""

from __future__ import annotations

import sys
from contextlib import suppress

import click

from sage_cli import json_option, print_table
from sage_cli.command import Group
from sage_cluster.cli.call import CliInvocation, confirm, print_json_or_text, yes_option

JOB_LIST_OUTPUT_FIELDS = (
    "submission_id",
    "job_id",
    "status",
    "entrypoint",
    "message",
    "start_time",
    "end_time",
    "driver_exit_code",
)
"""The job fields that `job list` prints. The runtime environment is omitted, because it may contain secrets."""
JOB_STATES = ("PENDING", "RUNNING", "SUCCEEDED", "FAILED", "STOPPED")
PENDING_STOP_NOTE = (
    "the job is pending, and Ray ends it only once it has got its resources; "
    "Ctrl-C ends this wait, and the request to stop stays in effect"
)
job_argument = click.argument("name", metavar="JOB")


@click.group(cls=Group)
def job() -> None:
    """List, follow, stop and delete jobs.

    JOB is a submission id, or the name of a declared job.

    \b
    Examples:
      sage-cluster job list --status failed --limit 10
      sage-cluster job logs --follow train-1
      sage-cluster job status --wait train-1
      sage-cluster job stop train-1
      sage-cluster job delete --older-than 30d
    """


@job.command("list")
@click.option("--limit", "-n", type=click.IntRange(min=1), help="List only the newest jobs, at most this many.")
@click.option(
    "--status",
    "states",
    type=click.Choice(JOB_STATES, case_sensitive=False),
    multiple=True,
    help="List only jobs with this status. May be repeated.",
)
@json_option()
@click.pass_obj
def list_jobs(call: CliInvocation, limit: int | None, states: tuple[str, ...]) -> None:
    """List the jobs, oldest first."""
    from datetime import UTC, datetime

    from sage_cluster.cli.console import format_local_time
    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.ssh.text import escape_control_characters

    with open_job_client(call) as client:
        matching_jobs = [job_info for job_info in client.list_jobs() if not states or job_info["status"] in states]
    newest_jobs = matching_jobs[-limit:] if limit else matching_jobs
    jobs = [{key: job_info.get(key) for key in JOB_LIST_OUTPUT_FIELDS} for job_info in newest_jobs]
    rows = []
    for job_info in jobs:
        start_time = format_local_time(datetime.fromtimestamp((job_info["start_time"] or 0) / 1000, UTC).isoformat())
        command = str(job_info["entrypoint"]).removeprefix("(\n").partition("\n")[0]  # declared jobs are wrapped
        cells = job_info["submission_id"] or job_info["job_id"], job_info["status"], start_time, command
        rows.append([escape_control_characters(str(cell)) for cell in cells])
    print_json_or_text(jobs, lambda: print_table(("JOB", "STATUS", "STARTED", "COMMAND"), rows, text=True))


@job.command()
@click.option("--wait", "should_wait", is_flag=True, help="Wait until the job ends, and exit as `submit` does.")
@job_argument
@click.pass_obj
def status(call: CliInvocation, should_wait: bool, name: str) -> None:
    """Show the state of a job.

    With --wait, exits with 0 if the job succeeds, 1 if it fails, 4 if it is stopped, and 3 if its outcome is unknown.
    """
    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.cli.job_outcome import JobFollower

    if should_wait:
        sys.exit(_follow_job(call, name, print_output=False))
    with open_job_client(call) as client:
        JobFollower(client, client.find_submission_id(name)).report_state()


@job.command()
@click.option("--follow", "-f", is_flag=True, help="Keep printing until the job ends.")
@job_argument
@click.pass_obj
def logs(call: CliInvocation, follow: bool, name: str) -> None:
    """Print the output of a job.

    If Ray no longer has it, as after a repair of the head, it is read from the nodes' saved logs.
    """
    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.cli.job_history import print_saved_output
    from sage_cluster.cli.job_outcome import UNKNOWN_OUTCOME_EXIT_STATUS
    from sage_cluster.errors import NodeError

    try:
        if follow:
            exit_status = _follow_job(call, name, print_output=True)
            sys.exit(exit_status if exit_status == UNKNOWN_OUTCOME_EXIT_STATUS else 0)
        with open_job_client(call) as client:
            submission_id, text = client.find_submission_id(name), ""
            with suppress(NodeError):  # the driver's node may be gone
                text = client.read_job_output(submission_id)
            # A pending job has no output yet, and an earlier job may have had its id.
            if not text and (client.is_pending(submission_id) or not print_saved_output(call, submission_id)):
                text = client.fetch_job_logs(submission_id)
        click.echo(text.lstrip("\0"), nl=False, color=True)  # a log that 0.5.0 pruned has a hole
    except NodeError:
        if not print_saved_output(call, name):
            raise


@job.command()
@click.option("--no-wait", is_flag=True, help="Return before the job has ended.")
@job_argument
@click.pass_obj
def stop(call: CliInvocation, no_wait: bool, name: str) -> None:
    """Stop a job and wait until it has ended."""
    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.cli.job_outcome import UNKNOWN_OUTCOME_EXIT_STATUS, JobFollower

    with open_job_client(call) as client:
        submission_id = client.find_submission_id(name)
        if not no_wait and client.is_pending(submission_id):
            click.secho(PENDING_STOP_NOTE, fg="yellow", err=True)
        client.stop_job(submission_id)
        if no_wait:
            click.echo(f"Attempting to stop job '{submission_id}'")
        elif JobFollower(client, submission_id).report_outcome(print_output=False) == UNKNOWN_OUTCOME_EXIT_STATUS:
            sys.exit(UNKNOWN_OUTCOME_EXIT_STATUS)


@job.command()
@click.option("--older-than", "age", metavar="AGE", help="Delete all jobs that ended longer ago, such as 30d or 12h.")
@yes_option
@click.argument("names", nargs=-1, metavar="[JOB]...")
@click.pass_obj
def delete(call: CliInvocation, age: str | None, yes: bool, names: tuple[str, ...]) -> None:
    """Delete the records of ended jobs, by name or by age. Their log files stay."""
    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.cli.job_history import check_deletable, parse_age, select_old_jobs
    from sage_cluster.coordination.shared_config import SharedConfig

    if bool(names) == (age is not None):
        raise click.UsageError("name the jobs to delete or give --older-than, but not both")
    age_seconds = 0.0 if age is None else parse_age(age)
    with open_job_client(call) as client:
        declared_names = SharedConfig(call.config_manager).load().work.jobs
        if names:
            submission_ids = list(dict.fromkeys(map(client.find_submission_id, names)))
            check_deletable(client.list_jobs(), submission_ids, declared_names)
        else:
            old_jobs = select_old_jobs(client.list_jobs(), age_seconds, declared_names)
            submission_ids = [old_job["submission_id"] for old_job in old_jobs]
            confirm(f"Delete the records of {len(submission_ids)} jobs?", yes or not submission_ids)
        for submission_id in submission_ids:
            client.delete_job(submission_id)
    click.echo(f"deleted {len(submission_ids)} {'job' if len(submission_ids) == 1 else 'jobs'}")


def _follow_job(call: CliInvocation, name: str, *, print_output: bool) -> int:
    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.cli.job_outcome import UNKNOWN_OUTCOME_EXIT_STATUS, JobFollower
    from sage_cluster.errors import NodeError, SshError

    try:
        with open_job_client(call) as client:
            return JobFollower(client, client.find_submission_id(name)).report_outcome(print_output=print_output)
    except (NodeError, SshError) as error:
        if print_output:
            raise
        click.secho(str(error), fg="red", err=True)  # a script must not take the status 1 for the job's failure
        return UNKNOWN_OUTCOME_EXIT_STATUS
