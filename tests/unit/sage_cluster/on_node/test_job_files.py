"""Files that jobs wrote outlive their session, and Ray's own files do not."""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import shutil
import time
import zipfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from sage_cluster.cli.console import print_result
from sage_cluster.model import NodeResult, OperationResult
from sage_cluster.on_node.declared_work.work_paths import PACKAGE_URI_PREFIX
from sage_cluster.on_node.session import early_copies, equal_files, file_move, saved_job_files, session_files
from sage_cluster.on_node.session.job_output import isolate_job_files
from sage_cluster.on_node.session.kept_files import save_job_files
from sage_cluster.on_node.session.saved_job_files import report_job_files
from sage_cluster.on_node.session.session_files import create_session_symlinks, remove_sessions
from sage_cluster.on_node.session.stop import plan_stop, stop
from sage_cluster.on_node.starting.start import build_ray_environ
from tests.support.sessions import SESSION, make_session
from tests.support.waiting import wait_for

PACKAGE = "runtime_resources/working_dir_files/_ray_pkg_12ab"
MODULE = "runtime_resources/py_modules_files/_ray_pkg_34cd"
UPLOAD = {"job.py": "print()", "data/in.csv": "1,2", "state.txt": "old"}
WRITTEN = {
    f"{PACKAGE}/model.bin": "weights",
    f"{PACKAGE}/state.txt": "new",
    f"{PACKAGE}/data/.out/poetry.lock": "",
    f"{PACKAGE}/../beside.txt": "one up",
    f"{MODULE}/cache.db": "rows",
    "artifacts/run/driver_artifacts/result.json": "{}",
}
KEPT = {os.path.normpath(name): text for name, text in WRITTEN.items()}
SCRATCH = {
    f"{PACKAGE}/__pycache__/job.cpython-311.pyc": "code",
    "runtime_resources/pip/1/virtualenv/lib/six.py": "six",
    f"{PACKAGE}/.venv/pyvenv.cfg": "uv = 0.9",
    "ray_spilled_objects_1/object": "spilled",
    "node_ip_address.json": "{}",
}
SAVED = f"job_files_{SESSION}"


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def read(root):
    return {str(path.relative_to(root)): path.read_text() for path in root.rglob("*") if path.is_file()}


def await_later_file_times(directory):
    """A job starts long after the unpacking, but the clock of files ticks only every few milliseconds."""
    moment = time.time() + 0.002
    wait_for(lambda: (directory.touch(), directory.stat().st_ctime > moment)[1], True)


def unpack(session, zone_hours=0.0, size=13, scheme="gcs"):
    for package in (PACKAGE, MODULE):
        write(session, {f"{package}.zip.lock": ""})
        write(session / package, UPLOAD)
        now = (datetime.now(UTC) + timedelta(hours=zone_hours)).strftime("%Y-%m-%d %H:%M:%S,%f")[:-3]
        with (session / "logs/runtime_env_setup-01000000.log").open("a") as log:
            uri = f"{scheme}://{Path(package).name}.zip"
            log.write(f"{now}\tINFO uri_cache.py:71 -- Added URI {uri} with size {size}\n")
    await_later_file_times(session)


def run_job(temp_dir, files=WRITTEN, **options):
    make_session(temp_dir, SESSION)
    unpack(temp_dir / SESSION, **options)
    write(temp_dir / SESSION, {**files, **SCRATCH})
    return temp_dir / SESSION


@pytest.fixture
def temp_dir(tmp_path):
    return tmp_path / "ray"


@pytest.fixture
def log_dir(tmp_path):
    return tmp_path / "logs"


@pytest.fixture
def two_disks(monkeypatch, log_dir):
    rename = os.rename

    def rename_on_one_disk(source, target):
        if log_dir in Path(target).parents and log_dir not in Path(source).parents:
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))
        rename(source, target)

    monkeypatch.setattr(os, "rename", rename_on_one_disk)


def fail(*_):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


@pytest.mark.parametrize("zone_hours", [0, 5.75, -8])
@pytest.mark.parametrize("is_repair", [False, True])
def test_exactly_the_written_files_are_kept(temp_dir, log_dir, is_repair, zone_hours):
    os.utime(run_job(temp_dir, zone_hours=zone_hours) / PACKAGE / "model.bin", (0, 0))
    assert remove_sessions(str(temp_dir), str(log_dir), 5, is_repair=is_repair) == [SESSION]
    assert read(log_dir / SAVED) == KEPT
    assert (log_dir / SAVED).stat().st_mode & 0o777 == 0o700
    assert list(temp_dir.iterdir()) == []


def test_a_stop_says_where_the_files_are(temp_dir, log_dir, capsys, monkeypatch):
    monkeypatch.setenv("HOME", str(log_dir.parent))
    run_job(temp_dir)
    places = {"name": "w", "temp_dir": str(temp_dir), "log_dir": "~/logs", "keep_logs": 5}
    response = stop({**places, "grace": 1, "cluster": "192.0.2.1", "role": "worker"})
    print_result(OperationResult("stop", (NodeResult("head", True, "stopped", details=dict(response)),)))
    assert f"head: files that jobs wrote are kept in {log_dir / SAVED} (22 bytes)" in capsys.readouterr().out


def test_a_dry_run_names_the_place_only_if_a_job_had_one(temp_dir, log_dir):
    spec = {"temp_dir": str(temp_dir), "log_dir": str(log_dir), "cluster": "192.0.2.1", "role": "worker"}
    make_session(temp_dir, SESSION)
    assert plan_stop(spec) == {"ends": []}
    write(temp_dir / SESSION, WRITTEN)
    before = read(temp_dir)
    assert plan_stop(spec) == {"ends": [], "keeps_job_files_in": str(log_dir)}
    assert read(temp_dir) == before


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["working_dir", "py_modules"])
@pytest.mark.parametrize("own_limit", ["", "15"])
def test_ray_evicts_no_upload_unless_the_user_sets_a_limit(monkeypatch, kind, own_limit):
    from ray._private.runtime_env.plugin import RuntimeEnvPluginManager  # noqa: PLC0415 - Ray is slow to import

    variable = f"RAY_RUNTIME_ENV_{kind.upper()}_CACHE_SIZE_GB"
    spec = {"gcs_storage": False, "role": "worker", "temp_dir": "", "cluster": "", "sage_home": ""}
    environ = build_ray_environ(spec, SimpleNamespace(environ={variable: own_limit} if own_limit else {}), {})
    monkeypatch.setenv(variable, environ.get(variable, "10"))
    deleted = []
    plugin = SimpleNamespace(name=kind, delete_uri=lambda uri, _: deleted.append(uri) or 10**10)
    cache = RuntimeEnvPluginManager().create_uri_cache_for_plugin(plugin)
    for uri in ("first", "second"):
        cache.add(uri, 10**10)
        cache.mark_unused(uri)
    assert deleted == (["first"] if own_limit else [])


def test_a_job_that_wrote_nothing_leaves_nothing(temp_dir, log_dir):
    (run_job(temp_dir, {}) / "artifacts/empty").mkdir(parents=True)
    remove_sessions(str(temp_dir), str(log_dir), 5)
    assert (list(temp_dir.iterdir()), list(log_dir.iterdir())) == ([], [log_dir / SESSION])
    assert report_job_files(str(temp_dir), str(log_dir)) == {}


@pytest.mark.parametrize("doubt", ["no log", "no lock", "another size", "another clock"])
def test_in_doubt_the_upload_is_kept_too(temp_dir, log_dir, doubt):
    options = {"another size": {"size": 1}, "another clock": {"zone_hours": -0.01}}.get(doubt, {})
    session = run_job(temp_dir, **options)
    if name := {"no log": "logs/runtime_env_setup-01000000.log", "no lock": f"{PACKAGE}.zip.lock"}.get(doubt):
        (session / name).unlink()
    remove_sessions(str(temp_dir), str(log_dir), 5)
    assert read(log_dir / SAVED).items() > {**KEPT, f"{PACKAGE}/job.py": "print()"}.items()


def test_no_limit_on_logs_prunes_them_and_a_reused_name_replaces_none(temp_dir, log_dir):
    write(log_dir, {f"{SAVED}.tar": ""})
    versions = [{**KEPT, f"{PACKAGE}/state.txt": text} for text in ("one", "two")]
    for files in versions:
        run_job(temp_dir, files)
        remove_sessions(str(temp_dir), str(log_dir), 0, {"max_bytes": 1, "max_days": 1e-9})
    (log_dir / f"{SAVED}.tar").unlink()
    assert [read(path) for path in sorted(log_dir.iterdir())] == versions
    assert report_job_files(str(temp_dir), str(log_dir)) == {
        "job_files": [{"path": f"{log_dir}/job_files_*", "bytes": 44, "is_complete": True}]
    }


@pytest.mark.usefixtures("two_disks")
@pytest.mark.parametrize("obstacle", ["repair", "slow", "full", "write error", "no log_dir"])
def test_files_that_cannot_be_moved_wait_in_temp_dir(temp_dir, log_dir, monkeypatch, obstacle):
    run_job(temp_dir)
    with monkeypatch.context() as patch:
        if obstacle == "slow":
            patch.setattr(session_files, "LOG_MOVE_TIMEOUT_SECONDS", 0.0)
        elif obstacle == "full":
            patch.setattr(file_move, "get_disk_space", lambda _: (10, 10**9))
        elif obstacle == "write error":
            patch.setattr(os, "fsync", fail)
        target = "" if obstacle == "no log_dir" else str(log_dir)
        assert remove_sessions(str(temp_dir), target, 5, is_repair=obstacle == "repair") == [SESSION]
    assert read(temp_dir / SAVED) == KEPT
    assert [place["path"] for place in report_job_files(str(temp_dir), target)["job_files"]] == [str(temp_dir / SAVED)]
    save_job_files(str(temp_dir), str(log_dir), 60)
    assert (read(log_dir / SAVED), (temp_dir / SAVED).exists()) == (KEPT, False)
    assert (log_dir / SAVED).stat().st_mode & 0o777 == 0o700


def test_files_stay_in_a_session_that_cannot_be_renamed(temp_dir, monkeypatch):
    session = run_job(temp_dir)
    with monkeypatch.context() as patch:
        patch.setattr(os, "rename", fail)
        patch.setattr(os, "mkdir", fail)
        assert remove_sessions(str(temp_dir), "", 5) == []
    assert read(session) == KEPT
    remove_sessions(str(temp_dir), "", 5)
    assert read(temp_dir / SAVED) == KEPT


def test_a_session_in_the_heads_directory_is_saved_too(tmp_path, temp_dir, log_dir):
    temp_dir.mkdir()
    create_session_symlinks(str(temp_dir), str(run_job(tmp_path / "head")))
    assert remove_sessions(str(temp_dir), str(log_dir), 5) == [SESSION]
    assert (read(log_dir / SAVED), list((tmp_path / "head").iterdir())) == (KEPT, [])


def test_links_and_mounts_are_not_entered(tmp_path, temp_dir, log_dir, monkeypatch):
    session, foreign = run_job(temp_dir).resolve(), {"__pycache__/a.pyc": "theirs"}
    write(tmp_path / "shared", foreign)
    write(session / PACKAGE / "my data", foreign)
    (session / PACKAGE / "link").symlink_to(tmp_path / "shared")
    (tmp_path / "mounts").write_text(f"server:/data {session / PACKAGE}/my\\040data nfs4 rw 0 0\n")
    monkeypatch.setattr(session_files, "PROC_MOUNTS_PATH", tmp_path / "mounts")
    assert remove_sessions(str(temp_dir), str(log_dir), 5) == []
    assert read(tmp_path / "shared") == read(session / PACKAGE / "my data") == foreign
    assert read(session).items() > KEPT.items()


def test_a_status_does_not_wait_for_a_long_count(temp_dir, monkeypatch):
    write(temp_dir / SAVED, KEPT)
    monkeypatch.setattr(saved_job_files, "SCAN_TIMEOUT_SECONDS", -1)
    assert not report_job_files(str(temp_dir), "")["job_files"][0]["is_complete"]


@pytest.mark.slow
def test_a_package_that_ray_itself_unpacked_is_recognized(tmp_path, temp_dir, log_dir):
    from ray._private.ray_constants import LOGGER_FORMAT  # noqa: PLC0415 - Ray is slow to import
    from ray._private.runtime_env.uri_cache import URICache  # noqa: PLC0415
    from ray._private.runtime_env.working_dir import WorkingDirPlugin  # noqa: PLC0415

    make_session(temp_dir, SESSION)
    with zipfile.ZipFile(tmp_path / "app.zip", "w") as archive:
        for name, text in UPLOAD.items():
            archive.writestr(f"app/{name}", text)
    logger, uri = logging.Logger("setup"), f"file://{tmp_path}/app.zip"
    handler = logging.FileHandler(temp_dir / SESSION / "logs/runtime_env_setup-01000000.log")
    handler.setFormatter(logging.Formatter(LOGGER_FORMAT))
    logger.addHandler(handler)
    plugin = WorkingDirPlugin(str(temp_dir / SESSION / "runtime_resources"), None)
    URICache().add(uri, asyncio.run(plugin.create(uri, {}, None, logger)), logger)
    handler.close()
    await_later_file_times(temp_dir)
    (next(temp_dir.rglob("job.py")).parent / "model.bin").write_text("weights")
    remove_sessions(str(temp_dir), str(log_dir), 5)
    assert list(read(log_dir / SAVED).values()) == ["weights"]


def test_of_declared_work_only_the_written_files_stay(temp_dir):
    session = run_job(temp_dir, {f"{PACKAGE}/result": "42"}, scheme=PACKAGE_URI_PREFIX.partition(":")[0])
    assert [read(place) for place in isolate_job_files(session, ())] == [{"result": "42"}]


LARGE = "1" * equal_files.MIN_SINGLE_FILE_BYTES


def save_run(temp_dir, log_dir, **files):
    run_job(temp_dir, {f"{PACKAGE}/{name}": text for name, text in files.items()})
    remove_sessions(str(temp_dir), str(log_dir), 0)
    return [read(path / PACKAGE) for path in sorted(log_dir.iterdir())]


def test_the_same_download_at_each_start_is_kept_once(temp_dir, log_dir):
    assert [save_run(temp_dir, log_dir, rows=LARGE) for _ in range(3)] == [[{"rows": LARGE}]] * 3


def test_a_checkpoint_that_differs_is_kept_and_a_note_names_the_equal_bytes(temp_dir, log_dir):
    other = f"{LARGE[1:]}2"
    save_run(temp_dir, log_dir, rows=LARGE, weights=LARGE, options="a")
    older, newer = save_run(temp_dir, log_dir, rows=LARGE, weights=other, options="a")
    assert newer == {"rows": LARGE, "weights": other, "options": "a"}
    assert Path(older.pop("rows.equal-to.txt").strip()).read_text() == LARGE
    assert older == {"weights": LARGE, "options": "a"}


@pytest.mark.usefixtures("two_disks")
def test_a_move_between_disks_goes_on_where_it_stopped(temp_dir, log_dir, monkeypatch):
    files = {"large": "12" * 2**21, **{f"small/{number}": str(number) for number in range(20)}}
    write(temp_dir / SAVED, files)
    ticks = iter(range(10**6))
    monkeypatch.setattr(time, "monotonic", lambda: next(ticks))
    for _ in range(30):
        save_job_files(str(temp_dir), str(log_dir), 3)
    assert (list(temp_dir.iterdir()), [read(path) for path in log_dir.iterdir()]) == ([], [files])


@pytest.mark.usefixtures("two_disks")
def test_links_and_holes_do_not_grow_and_an_unreadable_file_holds_back_no_other(temp_dir, log_dir, monkeypatch):
    source, moved = temp_dir / SAVED, log_dir / SAVED
    write(source, {"first": "bytes", "sparse": "x", "locked": "no"})
    os.link(source / "first", source / "second")
    (source / "link").symlink_to("first")
    os.truncate(source / "sparse", 50 * 2**20)
    copy = file_move.copy_file
    monkeypatch.setattr(
        file_move, "copy_file", lambda path, *rest: fail() if "locked" in path[-6:] else copy(path, *rest)
    )
    save_job_files(str(temp_dir), str(log_dir), 60)
    assert read(source) == {"locked": "no"}
    assert ((moved / "first").samefile(moved / "second"), str((moved / "link").readlink())) == (True, "first")
    sparse = (moved / "sparse").stat()
    assert (sparse.st_size, sparse.st_blocks * 512 <= 2 * 2**20) == (50 * 2**20, True)


@pytest.fixture
def node(temp_dir, log_dir, monkeypatch):
    monkeypatch.setattr(early_copies, "EMPTIED_DIRECTORIES", (f"{temp_dir}/",))
    directories = {"temp_dir": str(temp_dir), "log_dir": str(log_dir)}
    return {**directories, "package": Path(PACKAGE).name, "timeout": 60, "job_seconds": 60}


@pytest.mark.parametrize("is_one_disk", [True, False])
def test_a_finished_jobs_files_outlive_a_boot_and_stay_for_the_next_job(temp_dir, node, monkeypatch, is_one_disk):
    session = run_job(temp_dir, {f"{PACKAGE}/model.bin": "weights"})
    if not is_one_disk:
        monkeypatch.setattr(os, "link", fail)
    (place,) = early_copies.keep_files_of_job(node)["job_files"]
    assert (session / PACKAGE / "model.bin").read_text() == "weights"
    shutil.rmtree(temp_dir)
    assert read(Path(place["path"])) == {"model.bin": "weights"}


def test_early_copies_are_not_kept_twice_and_a_running_jobs_files_are_left(temp_dir, log_dir, node, monkeypatch):
    session = run_job(temp_dir, {f"{PACKAGE}/model.bin": "weights"})
    with monkeypatch.context() as patch:
        patch.chdir(session / PACKAGE)
        early_copies.keep_files_of_idle_uploads(node, 60)
        assert not log_dir.exists()
    early_copies.keep_files_of_idle_uploads(node, 60)
    assert read(log_dir / SAVED / PACKAGE) == {"model.bin": "weights"}
    remove_sessions(str(temp_dir), str(log_dir), 0)
    assert {path.name: read(path / PACKAGE) for path in log_dir.iterdir()} == {SAVED: {"model.bin": "weights"}}


def test_a_job_is_not_credited_with_the_files_of_an_earlier_one(temp_dir, node):
    run_job(temp_dir, {f"{PACKAGE}/model.bin": "weights"})
    assert early_copies.keep_files_of_job({**node, "job_seconds": 0}) == {}
