"""A job from a suite's cells, its files, and the judgement of its runs."""

from __future__ import annotations

import io
import math
import zipfile

import pytest

from sage_apps.driver import ProgramResult
from sage_apps.jobs.activity import NodeActivity
from sage_apps.jobs.promise import describe_output_difference
from sage_apps.observers.advice import RunConditions, get_error_advice
from sage_apps.observers.matching import contains_text
from sage_apps.spec import files
from sage_apps.spec.job import Job, problem_of
from sage_apps.spec.sources import split_comma_separated
from sage_apps.spec.versions import drop_test_tool_requirement, find_tool_only_dependencies
from sage_cluster.deployment.requirements import Requirements
from sage_results.recording.events import Event


@pytest.fixture
def project(tmp_path, monkeypatch):
    for name in ("app/job.py", "app/data/in.parquet", "app/.env", "app/big/x", "app/.venv/y", "my dir/one job.py"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("content")
    (tmp_path / "app/.rayignore").write_text("big/\n")
    (tmp_path / "app/requirements.txt").write_text("pandas\n")
    monkeypatch.chdir(tmp_path)
    return tmp_path.resolve()


@pytest.mark.parametrize(
    ("command", "runs", "script"),
    [
        ("app/job.py --rows 3", "python job.py --rows 3", "app/job.py"),
        ("python -u app/job.py app/job.py", "python -u job.py app/job.py", "app/job.py"),
        ('python3 "my dir/one job.py"', "python3 'one job.py'", "my dir/one job.py"),
        ('python "app/job.py"', 'python "job.py"', "app/job.py"),
    ],
)
def test_without_a_working_directory_only_the_script_is_sent(project, command, runs, script):
    job = Job.from_arguments(command)
    assert (job.command, job.sources.path) == (runs, project / script)


def test_cells_are_read(project):
    job = Job.from_arguments(
        "bash run.sh", working_dir="app", requirements="requirements.txt, a[b,c]>=1,<2", environment="A='b c'"
    )
    assert job.sources.requirements == (str(project / "app/requirements.txt"), "a[b,c]>=1,<2")
    assert job.sources.environment == {"A": "b c"}
    assert split_comma_separated("a.csv\uff0cb/*.txt ,") == ["a.csv", "b/*.txt"]


@pytest.mark.parametrize(
    ("command", "cells", "problem"),
    [
        ("python jbo.py", {"working_dir": "app"}, "did you mean 'job.py'"),
        ("python app/job.py", {"working_dir": "app"}, "is not in the working directory"),
        ("python job.py", {"working_dir": "ap"}, "did you mean 'app'"),
        ("python job.py", {"working_dir": "app/job.py"}, "is a file"),
        ("python job.py", {"working_dir": "app", "requirements": "requirement.txt"}, "did you mean 'requirements.txt'"),
        ("app/job.py", {"requirements": "two words"}, "is not a package name"),
        ("app/job.py", {"environment": "A=b secret"}, "word 2 of the environment is not NAME=value"),
        ("python 'app/job.py", {}, "no closing quotation"),
        ("bash run.sh", {}, "give working_dir="),
        ("", {}, "has no command"),
    ],
)
def test_a_wrong_cell_is_refused(project, command, cells, problem):
    with pytest.raises(ValueError, match=problem):
        Job.from_arguments(command, **cells)


def test_data_is_packed_and_secrets_are_not(project):
    archive = files.create_archive(project / "app")
    names = {name for name in zipfile.ZipFile(io.BytesIO(archive.data)).namelist() if not name.startswith(".sage")}
    assert names == {".rayignore", "data/in.parquet", "job.py", "requirements.txt"}
    assert files.create_archive(project / "app").name == archive.name
    (project / "app/job.py").write_text("changed")
    assert files.create_archive(project / "app").name != archive.name


def test_a_directory_that_is_too_large_names_its_largest_file(project, monkeypatch):
    monkeypatch.setattr("sage_cluster.deployment.archive.MAX_ARCHIVE_BYTES", 100)
    (project / "app/model.bin").write_bytes(bytes(101))
    with pytest.raises(ValueError, match=r"\.rayignore, such as model\.bin"):
        files.create_archive(project / "app")


@pytest.mark.parametrize(
    ("text", "is_there"),
    [*((text, True) for text in ("42", "is 42.", '{"a":42}', "42.0", "答案42", "item-42", "42,100", "[42,100]")),
     *((text, False) for text in ("142", "421", "42.5", "0.42", "-42", "is -42", "", "$42,000.50"))],
)  # fmt: skip
def test_a_number_matches_whole(text, is_there):
    assert contains_text(text, "42") is is_there


@pytest.mark.parametrize(
    ("text", "is_there"),
    [*((text, True) for text in ("ok", "okay", "is_ok", "状态ok", r"a\nok", "\x1b[32mok")), ("broken pipe", False)],
)
def test_a_word_matches_from_its_beginning(text, is_there):
    assert contains_text(text, "ok") is is_there


@pytest.mark.parametrize(
    ("ended", "problem"),
    [
        (ProgramResult(3, "", "", results={"*.csv": {"a.csv": b"sum 42"}}), ""),
        (ProgramResult(3, "sum 42", "", results={"*.csv": {}}), "it wrote no result file '*.csv'"),
        (
            ProgramResult(3, "sum 421", "", results={"*.csv": {"a.csv": b""}}),
            "its output ended with 'sum 421', should have",
        ),
        (ProgramResult(0, "sum 42", ""), "it ended with status 0, should be 3"),
    ],
)
def test_status_output_and_files_are_checked(project, ended, problem):
    found = Job.from_arguments("app/job.py", expect="sum 42", results="*.csv", status=3).describe_problem(ended)
    assert found.startswith(problem)
    assert bool(found) == bool(problem)


def test_messages_of_ray_are_not_the_jobs_output():
    baseline = ProgramResult(0, "start\n(f pid=1) working\nsum 3\n", "")
    noise = "\x1b[33m(raylet)\x1b[0m Raylet is terminated\n    [state-dump] a\nmore\n(f pid=2, ip=a) working\n"
    assert not describe_output_difference(baseline, ProgramResult(0, f"start\n{noise}sum 3\n", ""))
    assert "1 missing lines, such as 'sum 3'" in describe_output_difference(
        baseline, ProgramResult(0, f"start\n{noise}sum 4\n", "")
    )
    assert "1 extra lines" in describe_output_difference(
        baseline, ProgramResult(0, f"start\n{noise}sum 3\nsum 3\n", "")
    )


def test_a_librarys_advice_replaces_that_for_the_error_behind_it():
    (advice,) = get_error_advice("ActorDiedError\nWorkerGroupError: Training failed")
    assert "max_failures" in advice
    assert get_error_advice("KeyError: 1") == []


def test_a_node_is_busy_between_its_events():
    events = [Event(at, name, "", {}) for at, name in ((1, "begun"), (2, "busy"), (4, "idle"), (6, "busy"))]
    activity = NodeActivity.from_events({"worker-1": events, "worker-2": events[:1]})
    assert activity.busy_spans_by_node["worker-1"] == [(2, 4), (6, math.inf)]
    assert activity.busy_nodes == ["worker-1"]
    assert [activity.was_busy(["worker-1"], at, at + 0.2) for at in (1, 3.9, 5, 60)] == [False, True, False, True]
    assert activity.longest_active_seconds(end_time=10) == 8


def test_a_job_that_hangs_after_a_node_was_lost_is_told_of_the_keepalive():
    assert "RAY_grpc_client_keepalive_time_ms" in problem_of(ProgramResult(None, "node a has been marked dead", ""), "")
    assert "keepalive" not in problem_of(
        ProgramResult(None, "node a has been marked dead", ""), "", 0, RunConditions.FAULT
    )


def test_the_path_and_packages_of_a_project_reach_the_nodes(project):
    (project / "app/src").mkdir()
    (project / "app/job.py").write_text("ray.init(runtime_env={'pip': {'packages': ['emoji']}})")
    job = Job.from_arguments(
        "job.py", working_dir="app", environment=f"PYTHONPATH={project}/app/lib:/opt", results="*.parquet"
    )
    assert (job.sources.python_path, job.sources.requirements) == (["lib", "/opt", "src"], ("pyarrow", "emoji"))


def test_only_rays_own_dependencies_keep_their_versions():
    assert find_tool_only_dependencies() & {"paramiko", "ray", "protobuf", "aiohttp", "setuptools"} == {
        "paramiko",
        "setuptools",
    }


def test_training_that_lacks_a_file_is_not_told_to_retry():
    message = problem_of(
        ProgramResult(1, "", "WorkerGroupError\nFileNotFoundError: a.csv"), "", 0, RunConditions.NO_FAULT
    )
    assert ("working_dir=" in message, "max_failures" in message) == (True, False)


def test_the_index_is_not_asked_for_this_tool():
    assert drop_test_tool_requirement(Requirements(("Sage_Cluster_Lab[dev]>=0.2", "numpy"))).specifiers == ("numpy",)
