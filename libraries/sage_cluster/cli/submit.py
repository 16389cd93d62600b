"""The `sage-cluster submit` command, which uploads a working directory and submits a job.

Files with secrets are not uploaded.
"""

from __future__ import annotations

import json
import os
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from sage_cluster.cli.call import CliInvocation

if TYPE_CHECKING:
    from sage_cluster.deployment.archive import Archive
    from sage_cluster.on_node.declared_work.work_paths import PathReference


def _validate_json_object(_context: click.Context, _option: click.Parameter, text: str | None) -> str | None:
    try:
        is_json_object = text is None or isinstance(json.loads(text), dict)
    except (ValueError, RecursionError) as error:
        raise click.BadParameter(f"invalid JSON: {error}") from error
    if not is_json_object:
        raise click.BadParameter('expected a JSON object, such as {"name": "value"}')
    return text


def _reject_unsupported_option(_context: click.Context, _option: click.Parameter, value: str | None) -> None:
    if value is not None:
        raise click.BadParameter("omit it: the job goes over SSH to the cluster of --config, with its token")


JSON_VALUED_OPTION_KWARGS: dict[str, Any] = {"metavar": "JSON", "callback": _validate_json_object}
UNSUPPORTED_OPTION_KWARGS: dict[str, Any] = {
    "help": "Not supported: the connection uses SSH.",
    "hidden": True,
    "expose_value": False,
    "callback": _reject_unsupported_option,
}


@click.command(context_settings={"allow_interspersed_args": False})
@click.option(
    "--working-dir",
    metavar="DIRECTORY",
    help="Directory, zip file or URI to run the job in.  [default: the runtime environment's, or the current one]",
)
@click.option("--no-upload", is_flag=True, help="Skip the upload; the code is already on the nodes.")
@click.argument("arguments", nargs=-1, required=True, type=click.UNPROCESSED, metavar="-- COMMAND...")
@click.option("--no-wait", is_flag=True, help="Return once the job is submitted.")
@click.option(
    "--runtime-env", type=click.Path(exists=True, dir_okay=False), help="YAML file with a Ray runtime environment."
)
@click.option("--runtime-env-json", **JSON_VALUED_OPTION_KWARGS, help="Ray runtime environment.")
@click.option("--submission-id", "--job-id", metavar="ID", help="Name of the job.  [default: a random one]")
@click.option("--metadata-json", **JSON_VALUED_OPTION_KWARGS, help="Metadata to attach to the job.")
@click.option("--entrypoint-num-cpus", type=click.FloatRange(min=0), metavar="N", help="CPUs for the command itself.")
@click.option("--entrypoint-num-gpus", type=click.FloatRange(min=0), metavar="N", help="GPUs for the command itself.")
@click.option("--entrypoint-memory", type=click.IntRange(min=0), metavar="BYTES", help="Memory for the command itself.")
@click.option("--entrypoint-resources", **JSON_VALUED_OPTION_KWARGS, help="Custom resources for the command itself.")
@click.option(
    "--entrypoint-label-selector", **JSON_VALUED_OPTION_KWARGS, help="Labels of the node that runs the command."
)
@click.option("--log-style", type=click.Choice(["auto", "record", "pretty"]), help="Format of Ray's messages.")
@click.option("--log-color", type=click.Choice(["auto", "false", "true"]), help="Colour in Ray's messages.")
@click.option("--verbose", "-v", count=True, help="Print more of Ray's messages.")
@click.option("--address", **UNSUPPORTED_OPTION_KWARGS)
@click.option("--headers", **UNSUPPORTED_OPTION_KWARGS)
@click.option("--verify", **UNSUPPORTED_OPTION_KWARGS)
@click.pass_obj
def submit(
    call: CliInvocation,
    /,
    working_dir: str | None,
    no_upload: bool,
    no_wait: bool,
    runtime_env: str | None,
    runtime_env_json: str | None,
    submission_id: str | None,
    metadata_json: str | None,
    verbose: int,
    arguments: tuple[str, ...],
    **ray_options: object,
) -> None:
    """Run a job on the cluster and stream its output.

    Uses Ray's Jobs API through an SSH tunnel. Credentials, caches and what git ignores are not uploaded; .rayignore
    overrides that. The limit is 100 MiB after compression. In the runtime environment's env_vars, {{env.NAME}} gives
    the job a secret from your own variable.

    Exits with 0 if the job succeeds, 1 if it fails, and 4 if it is stopped. A lost connection is made again; if that
    fails, the status is 3, and the job may still run.

    \b
    Examples:
      sage-cluster submit -- python job.py
      sage-cluster submit -- 'python prepare.py && python job.py'
      sage-cluster submit --no-wait --working-dir app -- python train.py --epochs 3
    """
    import secrets

    from sage_cluster.cli.job_client import open_job_client
    from sage_cluster.cli.job_outcome import SUBMISSION_MARKER_KEY, JobFollower
    from sage_cluster.cli.job_submission import Submission
    from sage_cluster.deployment.job_secrets import add_secrets_modules, refuse_exposed_secrets

    if len(arguments) == 1 and " " in arguments[0] and not os.path.lexists(Path(working_dir or ".", arguments[0])):
        arguments = ("sh", "-c", *arguments)  # Ray would treat the whole line as a program name
    job_runtime_env = _read_runtime_env(runtime_env, runtime_env_json)
    work = {"serve": None, "jobs": {"": {"entrypoint": " ".join(arguments), "runtime_env": job_runtime_env}}}
    refuse_exposed_secrets(work, runtime_env or "submit")
    add_secrets_modules(work)
    if not no_upload:
        job_runtime_env["working_dir"] = working_dir or job_runtime_env.get("working_dir") or "."
    archives = _pack_directories(call, job_runtime_env)
    marker = secrets.token_hex(8)  # with the id, it finds the job even if Ray's answer is lost
    metadata = json.loads(metadata_json or "{}") | {SUBMISSION_MARKER_KEY: marker}
    options = {name: value for name, value in ray_options.items() if value is not None}
    submission = Submission(
        submission_id or f"raysubmit_{marker}", arguments, job_runtime_env, metadata, options, verbose
    )
    with open_job_client(call) as client:
        for path_reference, archive in archives:
            path_reference.set_value(client.upload_archive(archive))
        submitted_at = time.monotonic()
        if exit_status := submission.send(client):
            sys.exit(exit_status)
        if not no_wait:
            exit_status = JobFollower(client, submission.id).report_outcome(print_output=True)
            submission.name_written_files(client, time.monotonic() - submitted_at)
            sys.exit(exit_status)
    click.echo(f"To follow it: sage-cluster job logs --follow {submission.id}", err=True)


def _read_runtime_env(yaml_path: str | None, json_text: str | None) -> dict[str, Any]:
    from sage_cli.yaml_reader import YamlReader
    from sage_cluster.config.ray_yaml import RayYamlConstructor

    if yaml_path and json_text:
        raise click.UsageError("--runtime-env and --runtime-env-json conflict; use only one")
    content = (
        YamlReader(constructor_class=RayYamlConstructor).read(Path(yaml_path))[1]
        if yaml_path
        else json.loads(json_text or "{}")
    )
    if not isinstance(content, dict | None):
        raise click.UsageError(f"{yaml_path} is not a runtime environment; write keys such as 'env_vars:'")
    return content or {}


def _pack_directories(call: CliInvocation, runtime_env: dict[str, Any]) -> list[tuple[PathReference, Archive]]:
    """Zip the local directories that a runtime environment refers to, and print which files were omitted.

    Single files, such as wheels, are not packed, because Ray uploads them itself.
    """
    from sage_cluster.deployment.archive import Archive, pack_archive
    from sage_cluster.deployment.job_secrets import SECRETS_MODULE_PREFIX, pack_secrets_module
    from sage_cluster.on_node.declared_work.work_paths import find_path_references

    archives = []
    for path_reference in find_path_references({"serve": None, "jobs": {"": {"runtime_env": runtime_env}}}).values():
        if not (path_reference.refers_to_code and path_reference.is_controller_path):
            continue
        path, is_py_module = Path(path_reference.value).expanduser(), path_reference.field == "py_modules"
        if is_py_module and path_reference.value.startswith(SECRETS_MODULE_PREFIX):
            archives.append((path_reference, Archive(pack_secrets_module(path_reference.value, call.config_manager))))
        elif path.is_dir():
            archive = pack_archive(path, call.config_manager, runtime_env.get("excludes") or [], is_module=is_py_module)
            for line in archive.omission_summary:
                click.secho(f"not uploaded from {path.absolute()}: {line}", fg="yellow", err=True)
            archives.append((path_reference, archive))
        elif path.is_file() and (is_py_module or {".zip", ".tar", ".tgz"} & set(path.suffixes)):
            path_reference.set_value(str(path))
        else:
            raise click.UsageError(
                f"{path_reference.field} '{path}' cannot be uploaded; name a directory, an archive or a URI"
            )
    return archives
