"""A suite can ask for a lean Ray, and for the running cluster of the suite before it."""

from unittest.mock import Mock

import pytest

from sage_apps.session import ApplicationSession
from sage_cluster import ConfigManager
from sage_harness.context import Context
from sage_harness.settings import lean_ray
from SageLibrary.keywords.lab import LabKeywords

CONFIG = "head: {host: head, ray_args: [--include-log-monitor=true], env: {PYTHONPATH: /mine}}\n"


@pytest.fixture
def keywords(tmp_path):
    """The keywords inside an outer suite, on a cluster whose nodes all run."""
    path = tmp_path / "config.yaml"
    path.write_text(CONFIG)
    context = Context()
    context.owns_lab, context._initial_config = False, path.read_bytes()
    context._lab = Mock(config_path=path, nodes=[])
    context._cluster = Mock(config=ConfigManager(path))
    context._cluster.status_cluster.return_value = Mock(healthy=True, unknown_nodes=(), work=(), paused="", warnings=())
    keywords = LabKeywords(ApplicationSession(context))
    keywords.bring_the_lab_up()
    return keywords


def test_a_lean_ray_keeps_the_users_settings_and_ends_with_the_suite(keywords):
    config = keywords.context.cluster.config
    keywords.bring_the_lab_up(lean=True)
    keywords.context.restore_configuration()
    assert config.get("head.ray_args") == ["--include-log-monitor=true", "--no-monitor"]
    assert config.get("head.env")["PYTHONPATH"] == f"/mine:{lean_ray.SITE_DIRECTORY}"
    keywords.tear_down_the_lab()
    keywords.bring_the_lab_up()
    assert config.path.read_text() == CONFIG


@pytest.mark.parametrize(
    ("first", "failures", "second", "status", "stops"),
    [
        (True, [], True, {}, 0),
        (False, [], True, {}, 1),
        (True, [], False, {}, 1),
        (True, ["it broke"], True, {}, 1),
        (True, [], True, {"healthy": False}, 1),
        (True, [], True, {"warnings": ["this configuration differs from the running one"]}, 1),
        (True, [], True, {"unknown_nodes": ["new-worker"]}, 1),
        (True, [], True, {"work": ["a job"]}, 1),
        (True, [], True, {"paused": "by alice"}, 1),
    ],
)
def test_a_cluster_is_handed_over_only_if_both_ask_and_it_is_sound(keywords, first, failures, second, status, stops):
    cluster = keywords.context.cluster
    cluster.status_cluster.return_value.configure_mock(**status)
    keywords.bring_the_lab_up(shared=first)
    keywords.context.failures += failures
    keywords.tear_down_the_lab()
    keywords.bring_the_lab_up(shared=second)
    assert cluster.stop_cluster.call_count == stops
    assert cluster.config.path.read_text() == CONFIG


def test_a_refused_cluster_is_stopped_with_its_own_configuration(keywords):
    cluster, directories = keywords.context.cluster, []
    cluster.stop_cluster.side_effect = lambda **_: directories.append(cluster.config.get("head.temp_dir")) or Mock()
    keywords.bring_the_lab_up(shared=True)
    cluster.config.set("head.temp_dir", "/tmp/other")
    keywords.tear_down_the_lab()
    keywords.bring_the_lab_up()
    assert directories == ["/tmp/other"]


def test_the_outermost_suite_stops_a_shared_cluster(keywords):
    cluster = keywords.context.cluster
    keywords.bring_the_lab_up(shared=True)
    keywords.tear_down_the_lab()
    assert (cluster.supervision.end.call_count, cluster.stop_cluster.call_count) == (1, 0)
    keywords.tear_down_the_lab()
    assert cluster.stop_cluster.call_count == 1


def test_a_variable_overrides_the_lean_ray(keywords, monkeypatch):
    variables = {"${FULL RAY}": "true"}
    monkeypatch.setattr("sage_harness.steps.ray_size.BuiltIn", lambda: Mock(get_variable_value=variables.get))
    keywords.bring_the_lab_up(lean=True)
    assert keywords.context.cluster.config.path.read_text() == CONFIG
    variables["${FULL RAY}"] = "ture"
    with pytest.raises(ValueError, match="FULL_RAY was 'ture'"):
        keywords.bring_the_lab_up(lean=True)
