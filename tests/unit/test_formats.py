"""Every stored file has a version; one of a newer release is refused and stays, a damaged one blocks no report."""

from __future__ import annotations

import json

import pytest

from sage_apps.judge import history as work_history
from sage_cli.formats import CONFIG_FORMAT_VERSION, FORMAT_VERSION
from sage_cluster import ConfigManager
from sage_cluster.coordination.membership import Membership
from sage_cluster.errors import NewerFormatError
from sage_cluster.on_node.deploy import store
from sage_cluster.operations.journal import Journal
from sage_lab import Lab, LabError, Topology, sweep
from sage_lab.faults import FaultKind, record
from sage_lab.ledger import Ledger
from sage_results.recording.recording import Recording
from sage_results.recording.run import RecordedTest, Run
from sage_results.recording.verdict import Outcome
from sage_results.report import page
from tests.support.histories import begun

NEWER = FORMAT_VERSION + 1
REFUSED = f"a newer release wrote it: its format is {NEWER}"


def by_a_newer_release(path):
    """Raise the version in a file that this release has written; its content then."""
    text = path.read_text()
    forms = ('"format_version": {}', '"format version": [{}')
    [form] = [form for form in forms if form.format(FORMAT_VERSION) in text]
    path.write_text(text.replace(form.format(FORMAT_VERSION), form.format(NEWER)))
    return path.read_text()


def a_run():
    test = RecordedTest.from_recording("A Test", "Suite", Outcome.PASSED, "", Recording(0, 1))
    return Run("Suite", "2026-01-01T00:00:00+00:00", [test])


def test_a_configuration(tmp_path):
    config = ConfigManager(tmp_path / "config.yaml")
    text = config.create_default_config().read_text()
    assert f"format_version: {FORMAT_VERSION + 1}" in text, "earlier releases would start it without a token"
    config.path.write_text(content := text.replace(f"format_version: {CONFIG_FORMAT_VERSION}", "format_version: 99"))
    for use in (config.load, lambda: config.set("head.host", "a"), lambda: config.unset("format_version")):
        with pytest.raises(NewerFormatError, match="a newer release wrote it: its format is 99"):
            use()
    assert config.path.read_text() == content


def test_the_wanted_nodes(tmp_path):
    membership = Membership(tmp_path / "config.yaml")
    membership.mark_wanted(["head"])
    assert membership.read_wanted_nodes() == {"head"}
    path = tmp_path / ".config.yaml.wanted"
    assert all(len(value) == 2 for value in json.loads(path.read_text()).values()), "as an earlier supervisor reads it"
    content = by_a_newer_release(path)
    for use in (membership.read_wanted_nodes, membership.mark_all_unwanted):
        with pytest.raises(NewerFormatError, match=REFUSED):
            use()
    assert path.read_text() == content


def test_the_journal(tmp_path, caplog):
    journal = Journal(tmp_path / "config.yaml")
    journal.record("begin")
    content = by_a_newer_release(journal.path)
    journal.record("end")
    assert journal.last() == []
    assert [REFUSED in line for line in caplog.messages] == [True, True]
    assert journal.path.read_text() == content


def test_a_deployment_on_a_node(tmp_path):
    assert store.FORMAT_VERSION == FORMAT_VERSION
    releases = store.ReleaseStore(str(tmp_path))
    (releases.releases_dir / "0001-a").mkdir(parents=True)
    (releases.releases_dir / "0001-a" / store.MANIFEST_FILE_NAME).write_text(json.dumps({"format_version": NEWER}))
    with pytest.raises(store.DeployError, match="a newer release"), releases.hold_lock(0):
        pytest.fail("it may change the store")


def test_a_lab(tmp_path, monkeypatch):
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path))
    (tmp_path / "theirs").mkdir()
    (tmp_path / "theirs" / "lab.json").write_text(json.dumps({"format_version": NEWER}))
    for use in (Lab.attach, sweep, lambda name: Lab.up(Topology.of(1), name)):
        with pytest.raises(LabError, match=REFUSED):
            use("theirs")
    assert [path.name for path in tmp_path.rglob("*")] == ["theirs", "lab.json"]


@pytest.mark.parametrize("name", ["ledger.jsonl", "faults/1.json"])
def test_the_ledger_and_a_fault(tmp_path, name):
    written = record.FaultRecord("1", FaultKind.FROZEN, ("head",), {}, 1.0)
    record.write(tmp_path, written)
    assert record.read_all(tmp_path) == [written]
    by_a_newer_release(tmp_path / name)
    with pytest.raises(LabError, match=REFUSED):
        record.read_all(tmp_path)
    assert Ledger(tmp_path).path.exists()


def test_a_run(tmp_path):
    page.save_run_and_write_report(a_run(), tmp_path)
    assert Run.read(tmp_path) == a_run()
    contents = [by_a_newer_release(tmp_path / name) for name in ("run.json", "recordings.json")]
    for use in (Run.read, lambda directory: page.save_run_and_write_report(a_run(), directory)):
        with pytest.raises(ValueError, match=REFUSED):
            use(tmp_path)
    assert contents == [(tmp_path / name).read_text() for name in ("run.json", "recordings.json")]


def test_a_history_of_work(tmp_path):
    work_history.write_history(tmp_path / "work.jsonl", begun(2).whole())
    by_a_newer_release(tmp_path / "work.jsonl")
    with pytest.raises(ValueError, match=REFUSED):
        work_history.read_history(tmp_path / "work.jsonl")


@pytest.mark.parametrize("name", ["history.jsonl", "last-green.json"])
def test_what_earlier_runs_left_stays_and_the_page_is_written(tmp_path, caplog, name):
    page.save_run_and_write_report(a_run(), tmp_path).unlink()
    content = by_a_newer_release(tmp_path / name)
    assert page.save_run_and_write_report(a_run(), tmp_path).exists()
    assert (tmp_path / name).read_text() == content
    assert REFUSED in caplog.text


LINE = '{"time": "t", "suite": "Suite", "tests": %s, "passed": 1, "skipped": 0, "noticed": %s}\n'


@pytest.mark.parametrize("name", ["history.jsonl", "last-green.json"])
@pytest.mark.parametrize(
    "damage",
    [
        *(None, "[]", "7", "\0\xff", "[" * 100_000, LINE % ('"many"', 1), LINE % (1, '"soon"'), LINE % (1, "NaN")),
        *('{"Suite": 7}', '{"Suite": {}}', '{"Suite": {"time": "then", "seconds": {}}}'),
        '{"Suite": {"time": "2026-01-01T00:00:00+00:00", "seconds": {"Suite: A Test": "long"}}}',
    ],
    ids=lambda damage: repr(damage)[:30],
)
def test_damage_does_not_prevent_the_page(tmp_path, name, damage):
    if damage is None:
        (tmp_path / name).mkdir()
    else:
        (tmp_path / name).write_bytes(damage.encode("latin-1"))
    assert "A Test" in page.save_run_and_write_report(a_run(), tmp_path).read_text()
