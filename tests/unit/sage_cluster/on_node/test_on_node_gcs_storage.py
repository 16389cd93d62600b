"""The GCS's tables on disk: kept for a recovery, forgotten otherwise, refused where Ray does not know them."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.session.state_files import get_state_directory
from sage_cluster.on_node.session.stop import force_stop, stop
from sage_cluster.on_node.starting.gcs_storage import (
    STORAGE_DIR_NAME,
    StorageNotSupportedError,
    build_gcs_storage_environ,
    remove_gcs_storage,
)
from sage_cluster.on_node.starting.start import start
from sage_cluster.on_node.starting.versions import VersionMismatchError
from sage_cluster.on_node.system.environment import RayEnvironment
from tests.support.programs import make_program
from tests.support.ray_program import fake_ray, head_spec


@pytest.fixture
def temp_dir(tmp_path: Path) -> Iterator[Path]:
    directory = tmp_path / "ray"
    (directory / STORAGE_DIR_NAME).mkdir(parents=True)
    (directory / STORAGE_DIR_NAME / "session_name").write_text("old")
    yield directory
    force_stop(str(directory))


def ray_that_says(tmp_path: Path, answer: str) -> str:
    make_program(tmp_path / "bin/python", f"#!/bin/sh\n{answer}\n")
    return fake_ray(tmp_path, "raylet; gcs")


def test_the_ray_of_this_project_can_keep_the_tables() -> None:
    assert build_gcs_storage_environ("/tmp/ray", RayEnvironment("ray", sys.executable, (), {})) == {
        "RAY_gcs_storage": "rocksdb",
        "RAY_gcs_storage_path": f"{get_state_directory('/tmp/ray')}/{STORAGE_DIR_NAME}",
    }


@pytest.mark.parametrize(("recover", "left"), [(False, False), (True, True)])
@pytest.mark.parametrize("keep", [False, True])
def test_only_a_recovery_begins_with_old_tables(
    tmp_path: Path, temp_dir: Path, recover: bool, left: bool, keep: bool
) -> None:
    ray = ray_that_says(tmp_path, "echo 2.60.0 True")
    start(head_spec(temp_dir, ray, recover=recover, gcs_storage=keep))
    assert (temp_dir / STORAGE_DIR_NAME).exists() is left
    environ = find_session_processes(str(temp_dir))[0].environ
    assert (f"RAY_gcs_storage_path={temp_dir}/{STORAGE_DIR_NAME}" in environ) is keep
    assert ("RAY_gcs_storage=rocksdb" in environ) is keep


def test_a_head_that_runs_keeps_its_tables(tmp_path: Path, temp_dir: Path) -> None:
    spec = head_spec(temp_dir, ray_that_says(tmp_path, "echo 2.60.0 True"), recover=True, gcs_storage=True)
    start(spec)
    assert start({**spec, "recover": False})["already_running"]
    assert (temp_dir / STORAGE_DIR_NAME).exists()


@pytest.mark.parametrize(
    ("answer", "error_type", "message"),
    [
        ("echo 2.9.3 False", StorageNotSupportedError, "which Ray 2.9.3 has not; install .*keep_workers to false"),
        ("echo no ray here >&2; exit 1", VersionMismatchError, "cannot be determined: .*: no ray here$"),
    ],
)
def test_a_ray_without_such_tables_is_refused_before_anything_is_touched(
    tmp_path: Path, temp_dir: Path, answer: str, error_type: type[Exception], message: str
) -> None:
    with pytest.raises(error_type, match=message):
        start(head_spec(temp_dir, ray_that_says(tmp_path, answer), gcs_storage=True))
    assert (temp_dir / STORAGE_DIR_NAME).exists()
    assert find_session_processes(str(temp_dir)) == []


def test_a_stop_forgets_the_tables(temp_dir: Path) -> None:
    stop({"name": "head", "temp_dir": str(temp_dir), "grace": 1.0, "log_dir": "", "keep_logs": 5})
    assert not (temp_dir / STORAGE_DIR_NAME).exists()
    assert remove_gcs_storage(str(temp_dir)) is False
