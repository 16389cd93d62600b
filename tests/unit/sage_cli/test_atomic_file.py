"""Files on the controller are replaced whole, and are on the disk before the writer goes on."""

import errno
import os
import stat
from pathlib import Path

import pytest

from sage_cli.atomic_file import replace_file
from sage_cluster.state.writing import write_text_atomically
from sage_lab.state import write_json_atomically
from sage_results.recording.files import replace_text

WRITERS = [write_json_atomically, replace_text, write_text_atomically]


@pytest.fixture
def path(tmp_path):
    path = tmp_path / "state.json"
    path.write_text("old")
    return path


def fail_sync(monkeypatch, is_affected, code):
    def sync(descriptor):
        if is_affected(os.fstat(descriptor).st_mode):
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "fsync", sync)


@pytest.mark.parametrize("write", WRITERS)
def test_the_content_is_synced_before_the_rename_and_the_directory_after_it(write, path, monkeypatch):
    syncs = []

    def sync(descriptor):
        synced = Path(f"/proc/self/fd/{descriptor}")
        syncs.append((synced.resolve() if synced.is_dir() else "new" in synced.read_text(), "new" in path.read_text()))

    monkeypatch.setattr(os, "fsync", sync)
    write(path, "new")
    assert syncs == [(True, False), (path.parent.resolve(), True)]


@pytest.mark.parametrize("write", [write_json_atomically, write_text_atomically])
def test_a_file_that_need_not_be_durable_is_not_synced(write, path, monkeypatch):
    fail_sync(monkeypatch, bool, errno.EIO)
    write(path, "new", durable=False)
    assert "new" in path.read_text()


@pytest.mark.parametrize(
    ("write", "mode"), [(write_json_atomically, 0o640), (replace_text, 0o640), (write_text_atomically, 0o604)]
)
def test_only_a_configuration_keeps_its_mode_and_other_files_follow_the_umask(write, mode, path):
    path.chmod(0o604)
    umask = os.umask(0o027)
    try:
        write(path, "new")
    finally:
        os.umask(umask)
    assert stat.S_IMODE(path.stat().st_mode) == mode


@pytest.mark.parametrize("write", WRITERS)
def test_a_link_is_replaced_and_its_target_is_left_alone(write, path):
    link = path.with_name("link.json")
    link.symlink_to(path)
    write(link, "new")
    assert (link.is_symlink(), path.read_text()) == (False, "old")


def test_a_failed_write_leaves_the_old_file_and_no_other(path, monkeypatch):
    fail_sync(monkeypatch, stat.S_ISREG, errno.ENOSPC)
    with pytest.raises(OSError, match="No space"):
        replace_file(path, b"new")
    assert {file: file.read_text() for file in path.parent.iterdir()} == {path: "old"}


def test_overlapping_writers_do_not_share_a_temporary_file(path):
    replace_file(path, b"last", before_rename=lambda: replace_file(path, b"first"))
    assert {file: file.read_text() for file in path.parent.iterdir()} == {path: "last"}


def test_a_file_system_that_cannot_sync_directories_is_accepted(path, monkeypatch):
    fail_sync(monkeypatch, stat.S_ISDIR, errno.EINVAL)
    replace_file(path, b"new")
    assert path.read_text() == "new"


def test_a_disk_error_in_the_directory_s_sync_is_raised(path, monkeypatch):
    fail_sync(monkeypatch, stat.S_ISDIR, errno.EIO)
    with pytest.raises(OSError, match="Input/output"):
        replace_file(path, b"new")
