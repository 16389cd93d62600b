"""A warm lab's cluster is used only by a run that would have started the same one."""

import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from sage_apps import warm_lab
from sage_apps.on_node import clear_node
from sage_apps.services.deployment import digest_serve_settings
from sage_apps.session import ApplicationSession
from sage_apps.staging import keeping, leftovers, packages
from sage_apps.warm_lab import WarmLab, WarmRecord
from sage_cluster import ConfigManager
from sage_harness.context import Context
from sage_harness.labs.lab_recovery import BACKUP_FILE_NAME
from sage_harness.steps.operations import ensure_cluster_running
from sage_lab.expiry import LabClaim
from sage_results.recording.verdict import InconclusiveError, InfraError
from SageLibrary import SageLibrary
from SageLibrary.keywords.application import ApplicationKeywords

OWN = "head: {host: head}\n"
KEPT = "head: {host: head, sage_home: ~/.sage/applications}\ndeploy: {requirements: [six]}\n"


@pytest.fixture
def context(tmp_path, monkeypatch):
    """A run on a healthy warm lab with the package six. ``cluster.stops`` has the configuration at each stop."""
    path = tmp_path / "config.yaml"
    path.write_text(OWN)
    context = Context()
    context._lab = Mock(config_path=path, directory=tmp_path, nodes=[])
    context._lab.node.return_value.sage_home = "~/.sage"
    context._cluster = cluster = Mock(config=ConfigManager(path), stops=[])
    cluster.status_cluster.return_value = Mock(healthy=True, unknown_nodes=(), work=(), paused="", warnings=())
    cluster.stop_cluster.side_effect = lambda **_: cluster.stops.append(path.read_text()) or Mock()
    context.save_configuration()
    monkeypatch.setattr(packages, "_install", Mock())
    for name in ("await_healthy", "heal_all", "clear_ray", "clear_nodes"):
        monkeypatch.setattr(keeping, name, Mock())
    return context


@pytest.fixture
def session(context):
    session = ApplicationSession(context)
    session.warm = WarmLab(Mock(), WarmRecord("1", {"head": []}, KEPT, packages.digest_requirements(["six"]), "serve"))
    return session


def give_running_cluster(session):
    keeping.prepare_for_keyword(session, "the_cluster_is_running")
    ensure_cluster_running(session.context)


@pytest.mark.parametrize("starts_first", [False, True])
@pytest.mark.parametrize(("wanted", "installed", "stops"), [(["six"], [], 0), (["idna"], [["idna"]], 0), ([], [], 1)])
def test_an_application_gets_exactly_its_own_packages(session, context, starts_first, wanted, installed, stops):
    if starts_first:
        give_running_cluster(session)
    packages.install_requirements(session, wanted)
    keeping.prepare_for_keyword(session, "job_should_survive")
    assert [call.args[1] for call in packages._install.call_args_list] == installed
    assert len(context.cluster.stops) == stops


@pytest.mark.parametrize(("cpus", "is_healthy"), [(7, True), (None, False)])
def test_a_different_or_broken_cluster_is_stopped_with_its_own_configuration(session, context, cpus, is_healthy):
    context.configure_for_suite({"head.num_cpus": cpus})
    context.cluster.status_cluster.return_value.healthy = is_healthy
    wanted = context.cluster.config.load().model_dump()
    give_running_cluster(session)
    assert context.cluster.stops == [KEPT]
    assert context.cluster.config.load().model_dump() == wanted


@pytest.mark.parametrize("starts_first", [False, True])
def test_a_suite_without_an_application_neither_gets_nor_leaves_a_kept_cluster(session, context, starts_first):
    if starts_first:
        give_running_cluster(session)
    keeping.prepare_for_keyword(session, "fault_should_be_repaired")
    assert (len(context.cluster.stops), context.cluster.start_cluster.call_count) == (1, 2 * starts_first)
    assert not context.cluster.config.get("deploy.requirements")
    assert not keeping.keep_cluster(session, session.warm)


def test_taking_a_cluster_over_never_writes_the_kept_settings_into_the_live_file(session, context, monkeypatch):
    written, write_text = [], Path.write_text
    monkeypatch.setattr(Path, "write_text", lambda path, text, **_: written.append(text) or write_text(path, text))
    give_running_cluster(session)
    assert KEPT not in written
    assert (context.cluster.stops, session.warm.record.config) == ([], "")


def test_secrets_are_erased_whoever_detaches_the_lab(session, context):
    session.secret_erasers.append(erase := Mock())
    context.detach_lab()
    erase.assert_called_once()
    assert session.warm is None


def test_the_setup_keywords_exist():
    assert {method.__name__ for method in SageLibrary().keywords.values()} >= keeping.APPLICATION_SETUP_KEYWORDS


def test_a_cluster_that_cannot_be_emptied_is_not_kept(session, context):
    packages.install_requirements(session, ["six"])
    keeping.clear_ray.side_effect = InfraError("still running")
    assert not keeping.keep_cluster(session, session.warm)
    assert not session.warm.record.config


def test_a_cluster_that_has_seen_secrets_is_not_kept(session, context):
    packages.install_requirements(session, ["six"])
    session.secret_erasers.append(Mock())
    assert not keeping.keep_cluster(session, session.warm)


def test_a_lab_that_cannot_be_cleared_is_removed(session, context):
    lab, keeping.clear_nodes.side_effect = context.lab, InfraError("read-only")
    keeping.leave_warm_lab(session, session.warm)
    lab.down.assert_called_once()
    assert not (lab.directory / warm_lab.RECORD_FILE_NAME).exists()


@pytest.mark.parametrize(("digest", "ends"), [("serve", False), ("other", True), ("", True)])
def test_a_kept_serve_ends_unless_the_application_has_its_settings(session, context, monkeypatch, digest, ends):
    monkeypatch.setattr(leftovers, "clear_ray", Mock())
    leftovers.claim_idle_serve(session, digest)
    assert leftovers.clear_ray.called is ends


def test_serve_is_kept_only_while_it_holds_nothing_of_the_application():
    def digest(program="", **config):
        return digest_serve_settings(Mock(program=program, config=config, sources=Mock(environment={})))

    assert digest(applications=[1]) == digest(applications=[2]) != digest(http_options={"port": 1})
    assert digest("app.py") == digest(grpc_options={"grpc_servicer_functions": ["mine.add"]}) == ""


def test_a_project_is_compared_by_its_lock_unless_that_names_files(tmp_path):
    (project := tmp_path / "pyproject.toml").write_text(
        '[project]\nname = "a"\nversion = "1"\ndependencies = ["six"]\n'
    )
    digests = []
    for source in (
        'registry = "https://a"',
        'registry = "https://a"',
        'registry = "https://b"',
        'directory = "../six"',
    ):
        own = '[[package]]\nname = "a"\nversion = "1"\nsource = { editable = "." }\n'
        six = f'[[package]]\nname = "six"\nversion = "1"\nsource = {{ {source} }}\n'
        (tmp_path / "uv.lock").write_text(f"version = 1\n{own}{six}")
        digests.append(packages.digest_requirements([str(project)]))
    assert "" != digests[0] == digests[1] != digests[2]
    assert not digests[3]


def test_requirements_are_compared_by_content_unless_they_name_files(tmp_path):
    path, digests = tmp_path / "requirements.txt", []
    for text in ("six", "six<2", "six\n--find-links wheels"):
        path.write_text(text)
        digests.append(packages.digest_requirements([str(path)]))
    assert len(set(digests)) == 3
    assert not digests[-1]


@pytest.mark.parametrize(
    ("mode", "record", "is_reused"),
    [("warm", '{"config": "kept"}', True), ("warm", "", False), ("warm", '{"new": 1}', False), ("1", "{}", False)],
)
def test_only_a_cleaned_lab_is_reused_and_only_on_request(tmp_path, monkeypatch, mode, record, is_reused):
    directory = tmp_path / "one"
    for name, value in {"SAGE_LAB_HOME": str(tmp_path), "SAGE_LAB": "one", "KEEP_LAB": mode}.items():
        monkeypatch.setenv(name, value)

    def build(_):
        directory.mkdir(exist_ok=True)
        return Mock(directory=directory), True

    monkeypatch.setattr(warm_lab.lab_choice, "attach_or_build_lab", build)
    monkeypatch.setattr(warm_lab, "sweep", lambda _: shutil.rmtree(directory))
    monkeypatch.setattr(LabClaim, "start_timer", Mock())
    directory.mkdir()
    LabClaim(directory).release()
    (directory / BACKUP_FILE_NAME).write_text(OWN)
    if record:
        (directory / warm_lab.RECORD_FILE_NAME).write_text(record)
    *_, warm = warm_lab.open_lab(Mock())
    if warm:
        warm.claim.release()
    assert bool(warm and warm.record.config) is (directory / "config.yaml").exists() is is_reused
    assert not (directory / warm_lab.RECORD_FILE_NAME).exists()


def test_new_files_are_deleted_without_following_links(tmp_path):
    for name in ("old/file", "ray/head", "new/file", ".hidden"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "link").symlink_to("old")
    clear_node.delete_new_entries([str(tmp_path)], [str(tmp_path / "old"), str(tmp_path / "ray/head")])
    assert {path.name for path in tmp_path.rglob("*")} == {"old", "file", "ray", "head"}


def test_the_saved_files_of_jobs_are_deleted_and_logs_are_not(tmp_path):
    for name in ("logs/odd/head/job_files_session_1/job_files_own", "logs/head/session_1", "ray/job_files_session_2"):
        (tmp_path / name).mkdir(parents=True)
    clear_node.clear_ray_directory(tmp_path / "ray")
    clear_node.delete_saved_job_files(tmp_path / "logs")
    assert [path.name for path in tmp_path.rglob("*session*")] == ["session_1"]


@pytest.mark.parametrize(("name", "is_refused"), [("ray_serve_num_http_requests_total", True), ("ray_shop", False)])
def test_a_metric_that_earlier_services_have_raised_passes_nothing(name, is_refused):
    keywords = Mock(**{"_make_node_finder.side_effect": LookupError, "session.warm.has_reused_serve": True})
    with pytest.raises(InconclusiveError if is_refused else LookupError):
        ApplicationKeywords.metric_should_be(keywords, name, Mock())
