"""`sage-cluster job`: list, follow and stop the cluster's jobs."""

from __future__ import annotations

import sys

import click

from sage_cli import json_option, print_table
from sage_cli.command import Group
from sage_cluster.cli.call import CliInvocation, print_json_or_text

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
PENDING_STOP_NOTE = (
    "the job is pending, and Ray ends it only once it has got its resources; "
    "Ctrl-C ends this wait, and the request to stop stays in effect"
)
job_argument = click.argument("name", metavar="JOB")


@click.group(cls=Group)
def job() -> None:
    """List, follow and stop jobs.

    JOB is a submission id, or the name of a declared job.

    \b
    Examples:
      sage-cluster job list
      sage-cluster job logs --follow train-1
      sage-cluster job status --wait train-1
      sage-cluster job stop train-1
    """


@job.command("list")
@json_option()
@click.pass_obj
def list_jobs(call: CliInvocation) -> None:
    """List the jobs, oldest first."""
    from datetime import UTC, datetime

    from sage_cluster.cli.console import format_local_time
    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.ssh.text import escape_control_characters

    with open_job_client(call) as client:
        jobs = [{key: job_info.get(key) for key in JOB_LIST_OUTPUT_FIELDS} for job_info in client.list_jobs()]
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

    if should_wait:
        sys.exit(_follow_job(call, name, print_output=False))
    with open_job_client(call) as client:
        sys.exit(client.run_ray_job_command("status", "--", client.find_submission_id(name)))


@job.command()
@click.option("--follow", "-f", is_flag=True, help="Keep printing until the job ends.")
@job_argument
@click.pass_obj
def logs(call: CliInvocation, follow: bool, name: str) -> None:
    """Print the output of a job."""
    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.cli.job_outcome import UNKNOWN_OUTCOME_EXIT_STATUS

    if follow:
        exit_status = _follow_job(call, name, print_output=True)
        sys.exit(exit_status if exit_status == UNKNOWN_OUTCOME_EXIT_STATUS else 0)
    with open_job_client(call) as client:
        submission_id = client.find_submission_id(name)
        exit_status = client.run_ray_job_command("logs", "--", submission_id)
        if not exit_status or not (text := client.read_job_output(submission_id)):
            sys.exit(exit_status)
    click.echo("reading the job's log file instead", err=True)
    click.echo(text, nl=False, color=True)


@job.command()
@click.option("--no-wait", is_flag=True, help="Return before the job has ended.")
@job_argument
@click.pass_obj
def stop(call: CliInvocation, no_wait: bool, name: str) -> None:
    """Stop a job and wait until it has ended."""
    from sage_cluster.cli.job_client import open_job_client

    with open_job_client(call) as client:
        submission_id = client.find_submission_id(name)
        if not no_wait and (client.fetch_job(submission_id) or {}).get("status") == "PENDING":
            click.secho(PENDING_STOP_NOTE, fg="yellow", err=True)
        sys.exit(client.run_ray_job_command("stop", *["--no-wait"] * no_wait, "--", submission_id))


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
