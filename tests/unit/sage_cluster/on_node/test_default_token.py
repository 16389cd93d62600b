"""Ray's default token file leads to the cluster's token while a node runs."""

import pytest

from sage_cluster.on_node.session.authentication import get_driver_auth_hint, remove_token, store_token
from sage_cluster.on_node.session.default_token import link_default_token, unlink_default_token


@pytest.fixture
def default(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path / ".ray/auth_token"


def start(directory, token):
    directory.mkdir()
    store_token(str(directory), token)
    return link_default_token(str(directory))


def stop(directory, token):
    remove_token(str(directory))
    unlink_default_token(token)


def test_in_a_shared_home_it_stays_until_the_last_node_stops(tmp_path, default):
    assert [start(tmp_path / name, "ours") for name in "ab"] == [True, True]
    assert not start(tmp_path / "other", "theirs")
    stop(tmp_path / "a", "ours")
    assert default.read_text() == "ours"
    stop(tmp_path / "b", "ours")
    assert not default.is_symlink()


def test_the_users_own_file_stays(tmp_path, default):
    default.parent.mkdir()
    default.write_text("mine")
    assert not start(tmp_path / "a", "ours")
    stop(tmp_path / "a", "ours")
    assert default.read_text() == "mine"


@pytest.mark.usefixtures("default")
def test_only_an_older_ray_needs_a_variable(tmp_path):
    start(tmp_path / "a", "ours")
    old, new = (get_driver_auth_hint(str(tmp_path / "a"), one, is_default_token=True) for one in ("2.52.1", "2.61.0"))
    assert ("needs RAY_AUTH_MODE=token;" in old, new) == (True, "")
