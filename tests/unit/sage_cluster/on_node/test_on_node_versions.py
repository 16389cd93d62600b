"""Which Ray would be run on a node, told by real programs, and what a mismatch says before anything is started."""

from __future__ import annotations

import sys
import venv
from pathlib import Path
from typing import Any

import pytest

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.main import handle_request
from sage_cluster.on_node.session.authentication import check_auth_environment, get_token_if_supported
from sage_cluster.on_node.starting.gcs_storage import build_gcs_storage_environ
from sage_cluster.on_node.starting.start import start
from sage_cluster.on_node.starting.versions import (
    VersionMismatchError,
    check_versions,
    get_unsupported_option_reason,
    query_ray_versions,
    versions_from_environ,
    versions_to_environ,
)
from sage_cluster.on_node.system.environment import RayEnvironment, find_environment
from tests.support.programs import make_program
from tests.support.ray_program import fake_ray, worker_spec

HERE = ".".join(map(str, sys.version_info[:3]))


def python(directory: Path, ray: str, version: str = HERE) -> Path:
    """Plays a Python of an environment that has this Ray, in which case ``ray`` is not empty."""
    script = f'case "$2" in *_version*) {f"echo {ray}" if ray else "echo no ray >&2; exit 1"} ;; esac'
    return make_program(directory / "python", f"#!/bin/sh\necho {version}\n{script}\n")


def environment(directory: Path, first_line: str, ray: str, says: str = "9.9.9") -> RayEnvironment:
    own = python(directory, ray)
    program = make_program(directory / "ray", f"#!{first_line or own}\necho 'ray, version {says}'\n")
    return RayEnvironment(str(program), str(own), (), {})


def test_the_python_that_the_program_names_is_queried(tmp_path: Path) -> None:
    assert query_ray_versions(environment(tmp_path, "", "2.60.0")) == {"ray": "2.60.0", "python": HERE}


def test_ray_is_not_loaded_for_its_version(tmp_path: Path) -> None:
    """That takes a second."""
    (tmp_path / "ray").mkdir()
    (tmp_path / "ray/__init__.py").write_text("raise SystemExit('it was loaded')")
    (tmp_path / "ray/_version.py").write_text('commit = "abc"\nversion = "1.2.3"\n')
    program = make_program(tmp_path / "bin/ray", f"#!{sys.executable}\n")
    environment = RayEnvironment(str(program), sys.executable, (), {"PYTHONPATH": str(tmp_path)})
    assert query_ray_versions(environment) == {"ray": "1.2.3", "python": HERE}


def test_a_python_found_by_env_is_queried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    assert query_ray_versions(environment(tmp_path, "/usr/bin/env python", "2.60.0"))["ray"] == "2.60.0"


def test_a_program_that_names_no_python_is_queried_itself(tmp_path: Path) -> None:
    assert query_ray_versions(environment(tmp_path, "/bin/sh", "2.60.0", says="2.0.0")) == {
        "ray": "2.0.0",
        "python": HERE,
    }


def test_a_program_whose_python_knows_no_ray_is_queried_itself(tmp_path: Path) -> None:
    script = environment(tmp_path, "", "")
    Path(script.python).write_text(f'#!/bin/sh\n[ "$1" = -c ] || exec /bin/sh "$@"\n{_answers(script.python)}')
    assert query_ray_versions(script) == {"ray": "9.9.9", "python": HERE}


def _answers(program: str) -> str:
    return Path(program).read_text().partition("\n")[2]


def test_a_version_that_nobody_tells_is_refused_with_the_reason(tmp_path: Path) -> None:
    program = make_program(tmp_path / "ray", "#!/bin/sh\necho 'libfoo is missing' >&2; exit 3\n")
    with pytest.raises(VersionMismatchError, match=r"cannot be determined: .*/ray --version: libfoo is missing"):
        query_ray_versions(RayEnvironment(str(program), str(python(tmp_path, "")), (), {}))


@pytest.mark.parametrize(
    ("ray", "python_version"),
    [("2.59.0", HERE), ("2.60.0", "3.11.0"), ("2.60.0", "3.10.7")],
    ids=["ray", "patch", "minor"],
)
def test_another_ray_or_python_than_the_heads_is_refused_with_both(
    ray: str, python_version: str, tmp_path: Path
) -> None:
    spec = {"role": "worker", "head_versions": {"ray": ray, "python": python_version}}
    with pytest.raises(VersionMismatchError) as caught:
        check_versions(spec, environment(tmp_path, "", "2.60.0"))
    assert f"Ray 2.60.0 on Python {HERE} would run here" in str(caught.value)
    assert f"the head has Ray {ray} on Python {python_version}" in str(caught.value)


def test_the_heads_own_program_and_python_have_to_agree(tmp_path: Path) -> None:
    other = python(tmp_path / "other", "2.59.0")
    program = environment(tmp_path / "bin", "", "2.60.0").ray
    both = RayEnvironment(program, str(other), (), {})
    with pytest.raises(VersionMismatchError, match=r"Ray 2\.60\.0 .*/other/python has Ray 2\.59\.0"):
        check_versions({"role": "head", "version_check": True}, both)
    check_versions({"role": "head", "version_check": False}, both)


def test_nothing_runs_and_nothing_is_cleared_where_the_versions_differ(
    tmp_path: Path,
    temp_dir: Path,
    head: Any,
) -> None:
    ray = fake_ray(tmp_path, "raylet")
    text = Path(ray).read_text().replace("#!/bin/bash\n", "#!/bin/bash\n[ $1 = --version ] && echo 2.0.0 && exit\n")
    Path(ray).write_text(text)
    python(tmp_path / "bin", "2.0.0")
    (temp_dir / "session_2026-01-01_00-00-00_000000_1").mkdir(parents=True)
    before = sorted(temp_dir.rglob("*"))
    spec = worker_spec(temp_dir, ray, head.getsockname()[1], head_versions={"ray": "2.60.0", "python": HERE})
    answered = handle_request(start, spec)
    assert answered["kind"] == "VersionMismatchError"
    assert "Ray 2.0.0" in answered["problem"]
    assert sorted(temp_dir.rglob("*")) == before
    assert not start({**spec, "head_versions": {}})["already_running"]  # so it is the versions that kept it


def test_a_head_tells_what_it_was_started_with() -> None:
    """Its files may have been replaced since, by an upgrade of the node."""
    versions = {"ray": "2.60.0", "python": HERE}
    assert (
        versions_from_environ(
            ["HOME=/x", *(f"{name}={value}" for name, value in versions_to_environ(versions).items())]
        )
        == versions
    )
    assert versions_from_environ(["HOME=/x"]) == {}


def test_a_wrapper_without_a_python_beside_it_asks_for_python_path(tmp_path):
    wrapper = make_program(tmp_path / "wrap/ray", "#!/bin/sh\necho 'ray, version 2.60.0'\n")
    with pytest.raises(VersionMismatchError, match=r"no Python is at .*/wrap/python; set python_path"):
        query_ray_versions(find_environment(str(wrapper), "", ""))
    assert query_ray_versions(find_environment(str(wrapper), sys.executable, "")) == {"ray": "2.60.0", "python": HERE}


@pytest.fixture
def wrapper_environment(tmp_path, monkeypatch):
    """Return an environment whose `ray` is a wrapper, and whose Python cannot import Ray by itself."""
    monkeypatch.delenv("PYTHONPATH", raising=False)
    venv.create(tmp_path / "bare", symlinks=True)
    wrapper = make_program(tmp_path / "wrap/ray", "#!/bin/sh\necho 'ray, version 2.60.0'\n")
    return find_environment(str(wrapper), str(tmp_path / "bare/bin/python"), "")


@pytest.mark.parametrize(
    "check",
    [
        lambda environment: check_versions({"role": "head", "version_check": True}, environment),
        lambda environment: check_auth_environment(environment, {}, "token"),
        lambda environment: build_gcs_storage_environ("/unused", environment),
    ],
    ids=["versions", "token", "storage"],
)
def test_a_python_that_cannot_import_ray_is_reported_with_its_own_remedy(wrapper_environment, check):
    with pytest.raises(CannotError, match=r"bare/bin/python: it cannot import Ray; .*PYTHONPATH in setup_commands$"):
        check(wrapper_environment)


def test_a_worker_without_a_token_needs_no_python_that_imports_ray(wrapper_environment):
    spec = {"role": "worker", "head_versions": {"ray": "2.60.0", "python": HERE}}
    assert check_versions(spec, wrapper_environment) == {}


def test_the_token_is_kept_if_support_for_it_cannot_be_queried(wrapper_environment, tmp_path):
    assert get_token_if_supported(wrapper_environment, str(tmp_path), "secret") == "secret"


@pytest.mark.parametrize(
    ("program", "query"),
    [
        ("ray", query_ray_versions),
        ("python", query_ray_versions),
        ("python", lambda found: get_unsupported_option_reason(found, "option")),
    ],
)
def test_a_query_without_output_is_an_error(tmp_path: Path, program: str, query: Any) -> None:
    found = environment(tmp_path, "/bin/sh", "2.60.0")
    make_program(tmp_path / program, "#!/bin/sh\necho\n")
    with pytest.raises(VersionMismatchError, match=f"determined: {tmp_path / program}.* printed nothing; check"):
        query(found)
