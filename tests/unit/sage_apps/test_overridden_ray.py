"""Overriding a project's Ray release loses no package index."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from sage_apps.spec.versions import read_declared_requirements, unpin_ray_version
from sage_apps.staging.packages import _write_requirements_file
from sage_results.recording.verdict import ApplicationError
from tests.support.indexes import Indexes, make_source_project


@pytest.mark.parametrize(
    ("lockfile", "source"), [("uv.lock", 'registry = "{}/"'), ("poetry.lock", 'type = "legacy", url = "{}"')]
)
def test_an_index_that_only_the_lock_names_is_refused(tmp_path, monkeypatch, lockfile, source):
    indexes, context = Indexes(tmp_path, monkeypatch), SimpleNamespace(lab=SimpleNamespace(directory=tmp_path))
    lock = make_source_project(tmp_path / "app", ["corplib", "ray==2.50.0"]) / lockfile

    def override_ray(index):
        entry = source.format(indexes.url(index))
        lock.write_text(f'[[package]]\nname = "corplib"\nversion = "1"\nsource = {{{entry}}}')
        return Path(_write_requirements_file(context, unpin_ray_version(read_declared_requirements([str(lock)]))))

    assert override_ray("public").read_text().endswith("corplib\nray")
    with pytest.raises(ApplicationError, match=f"{lockfile} has package sources of its own"):
        override_ray("private")
