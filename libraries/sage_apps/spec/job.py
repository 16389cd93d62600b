"""Define a user's Ray job, and check the result of a run against the expected result."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from sage_apps.driver import ProgramResult
from sage_apps.observers.advice import RunConditions, get_error_advice, get_hang_advice
from sage_apps.observers.job_output import find_last_error, get_last_line
from sage_apps.observers.matching import contains_text, explain_partial_number_match
from sage_apps.spec.kuberay import job_code
from sage_apps.spec.kuberay.documents import RAY_JOB
from sage_apps.spec.kuberay.manifest import Manifest, read_manifest
from sage_apps.spec.mounts import parse_mounts
from sage_apps.spec.script import Script
from sage_apps.spec.sources import (
    CONFIG_SUFFIXES,
    PACKAGE_INSTALLER_KEYS,
    ApplicationSources,
    locate_working_directory,
    parse_env_assignments,
    parse_package_list,
    resolve_requirements,
    split_comma_separated,
)
from sage_harness.vocabulary.paths import locate_path
from sage_harness.vocabulary.shell_words import split_shell_words
from sage_results.recording.advice import append_advice

_PYTHON_COMMAND_PATTERN = re.compile(r"python[\d.]*")


@dataclass(frozen=True)
class Job:
    """A user's Ray job and its expected result.

    The shell ``command`` should exit with ``expected_status`` and print the text ``expected_text``.
    ``result_file_patterns`` holds glob patterns for the files that the job writes.
    """

    command: str
    sources: ApplicationSources
    expected_text: str = ""
    result_file_patterns: tuple[str, ...] = ()
    expected_status: int = 0
    manifest: Manifest | None = None

    @classmethod
    def from_arguments(
        cls,
        command: str,
        *,
        working_dir: str = "",
        requirements: str = "",
        environment: str = "",
        expect: str = "",
        results: str = "",
        status: int = 0,
        mount: str = "",
    ) -> Self:
        """Create a job from the arguments of a Robot keyword. ``command`` may name a RayJob manifest.

        Raises ValueError if a file is missing or an argument is invalid.
        """
        argv = split_shell_words(command)
        if not argv:
            raise ValueError("the job has no command; write one such as 'python job.py'")
        entries = split_comma_separated(requirements) + ["pyarrow"] * (".parquet" in results)
        result_patterns, variables = tuple(split_comma_separated(results)), parse_env_assignments(environment)
        if len(argv) == 1 and argv[0].lower().endswith(CONFIG_SUFFIXES):
            manifest = _read_ray_job(argv[0], working_dir)
            sources = _find_manifest_sources(manifest, working_dir, entries, variables, mount)
            return cls(manifest.entrypoint, sources, expect, result_patterns, status, manifest)
        if argv[0].endswith(".py"):
            command, argv = f"python {command}", ["python", *argv]
        first_positional_argument = next((argument for argument in argv[1:] if not argument.startswith("-")), "")
        script = (
            first_positional_argument
            if _PYTHON_COMMAND_PATTERN.fullmatch(argv[0]) and first_positional_argument.endswith(".py")
            else ""
        )
        if working_dir:
            source_path = locate_working_directory(working_dir)
            if script and not (source_path / script).is_file():
                locate_path(script, "script", source_path)  # raises with a suggested name if the file exists nowhere
                raise ValueError(
                    f"the script '{script}' is not in the working directory {source_path}; name it from there"
                )
        elif script:
            source_path = locate_path(script, "script")
            script_as_written = next(
                quoted_script
                for quoted_script in (shlex.quote(script), f'"{script}"', f"'{script}'", "")
                if quoted_script in command
            )
            command = (
                command.replace(script_as_written, shlex.quote(source_path.name), 1) if script_as_written else command
            )
        else:
            raise ValueError(f"'{argv[0]}' runs no Python script that could be sent alone; give working_dir=")
        inferred_packages = Script(source_path / script if source_path.is_dir() else source_path).runtime_env_packages
        packages = resolve_requirements(
            [*entries, *inferred_packages], source_path if source_path.is_dir() else Path.cwd()
        )
        mounts = parse_mounts(split_comma_separated(mount), source_path)
        return cls(
            command, ApplicationSources(source_path, packages, variables, mounts), expect, result_patterns, status
        )

    def describe_problem(self, result: ProgramResult, conditions: RunConditions = RunConditions.SLOW_FAILOVER) -> str:
        """Describe how a run differs from the job's expected result. Return an empty string if they match."""
        if problem := problem_of(result, "", self.expected_status, conditions):
            return problem
        if unmatched_patterns := [pattern for pattern, files in result.results.items() if not files]:
            advice = "tasks and actors write to their own nodes: let them write to $SHARED_DIR, and use it in results="
            return append_advice(f"it wrote no result file '{unmatched_patterns[0]}'", advice)
        files = (
            data.decode(errors="replace")
            for matched_files in result.results.values()
            for data in matched_files.values()
        )
        has_expected_text = any(contains_text(text, self.expected_text) for text in (result.errors, *files))
        return "" if has_expected_text else problem_of(result, self.expected_text, self.expected_status, conditions)


def _read_ray_job(name: str, working_dir: str) -> Manifest:
    path = locate_path(name, "manifest", *([locate_working_directory(working_dir)] if working_dir else []))
    if not (manifest := read_manifest(path)) or manifest.kind != RAY_JOB:
        raise ValueError(f"{path} has no RayJob; use 'Serve Application' for a service")
    return manifest


def _find_manifest_sources(
    manifest: Manifest, working_dir: str, requirements: list[str], variables: dict[str, str], mount: str
) -> ApplicationSources:
    directory = job_code.find_working_directory(manifest, working_dir)
    mounts = manifest.add_mounts_to(parse_mounts(split_comma_separated(mount), directory))
    script = job_code.find_script(manifest, directory, mounts)
    packages = [
        *requirements,
        *(package for key in PACKAGE_INSTALLER_KEYS for package in parse_package_list(manifest.config.get(key))),
        *(Script(script).runtime_env_packages if script else ()),
    ]
    overrides = (manifest.config.get("env_vars") or {}) | variables
    return ApplicationSources(
        directory,
        resolve_requirements(packages, directory),
        manifest.variables | overrides,
        mounts,
        {name: value for name, value in manifest.driver_variables.items() if name not in overrides},
    )


def problem_of(
    ended: ProgramResult, expected: str, status: int = 0, conditions: RunConditions = RunConditions.SLOW_FAILOVER
) -> str:
    """Check a job's exit status and output. Return an error message with advice, or an empty string on success."""
    if ended.status is None:
        output = ended.output + ended.errors
        return append_advice(
            f"it had not ended; its last output: {get_last_line(output)}", *get_hang_advice(output, conditions)
        )
    advice = get_error_advice(ended.output + ended.errors, conditions)
    if ended.status != status:
        expected_status_note = f", should be {status}" if status else ""
        return append_advice(
            f"it ended with status {ended.status}{expected_status_note}: {find_last_error(ended.errors)}", *advice
        )
    if not contains_text(ended.output, expected):
        partial_match_note = explain_partial_number_match(ended.output, expected)
        return append_advice(
            f"its output ended with '{get_last_line(ended.output)}', should have '{expected}'{partial_match_note}",
            *advice,
        )
    return ""
