"""A password in ray_args is refused where other users of the node could read it, and only there."""

import pytest

from sage_cluster.nodes.secret_options import find_secret_options
from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.starting import preflight
from tests.support.ray_program import fake_ray, head_spec

PROC = "proc /proc proc rw,nosuid{} 0 0\n"


@pytest.mark.parametrize(
    ("ray_args", "expected"),
    [
        (["--redis-password", "pw"], ["--redis-password"]),
        (["--block", "--redis-password=pw"], ["--redis-password"]),
        (["--proxy-server-url", "https://me:pw@proxy"], ["--proxy-server-url"]),
        (['--system-config={"a": "s3://key:pw@bucket"}'], ["--system-config"]),
        (["--redis-password="], []),
        (["--redis-password", "", "--redis-username", "me"], []),
        (["--proxy-server-url", "https://me@proxy:8080/a"], []),
    ],
)
def test_options_with_a_password_are_found(ray_args, expected):
    assert find_secret_options(ray_args) == expected


@pytest.fixture
def check(tmp_path, monkeypatch):
    monkeypatch.setattr(preflight, "PROC_MOUNTS_PATH", tmp_path / "mounts")
    monkeypatch.setattr(preflight, "check_versions", lambda *_: {})

    def run(mounts, secret_options, **more):
        (tmp_path / "mounts").write_text(mounts)
        spec = head_spec(tmp_path / "ray_temp", fake_ray(tmp_path, ""), secret_options=secret_options, **more)
        return preflight.run_preflight_checks(spec, "")

    return run


@pytest.mark.parametrize(
    "mounts",
    [
        PROC.format(""),
        PROC.format(",hidepid=2") + PROC.format(""),
        PROC.format("") + "proc /other proc rw,hidepid=2 0 0\n",
    ],
)
def test_a_password_is_refused_where_command_lines_are_readable(check, mounts):
    with pytest.raises(StartError, match=r"--redis-password in head\.ray_args .* remount,hidepid=2"):
        check(mounts, ["--redis-password"])
    assert check(mounts, []).raylet is None
    with pytest.raises(StartError, match="--redis-password"):
        check(mounts, ["--redis-password"], is_repair=True)


@pytest.mark.parametrize("mode", ["2", "invisible", "noaccess"])
def test_a_password_is_accepted_where_command_lines_are_hidden(check, mode):
    assert check(PROC.format(f",hidepid={mode}"), ["--redis-password"]).raylet is None
