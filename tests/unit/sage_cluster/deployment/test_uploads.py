"""The exclusions and limits that all uploads share."""

from __future__ import annotations

import io
import os
import zipfile

import pytest

from sage_cluster import ConfigManager
from sage_cluster.deployment.archive import pack_archive
from sage_cluster.deployment.source_tree import make_upload_too_large_error, read_source_tree
from sage_cluster.errors import DeploymentError
from tests.support.projects import lay_out
from tests.support.upload_refusals import paste_refusal


def names(archive):
    listed = zipfile.ZipFile(io.BytesIO(archive.data)).namelist()
    return set(listed) - {".sage-working-dir", ".gitignore", ".rayignore"}


def test_a_home_directory_keeps_its_secrets(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    own, other = "ab" * 32, "cd" * 32
    files = {"t": own, "copy.py": f"T = '{own}'", ".sage/tokens/1": other, "notes": other, ".ssh/k": "", ".bashrc": ""}
    files |= {"c.yaml": "cluster: {auth_token_path: ~/t}", "c.journal.jsonl": "", "py/pyvenv.cfg": "", "job.py": ""}
    config = ConfigManager(lay_out(tmp_path, files) / "c.yaml")
    (tmp_path / ".rayignore").write_text("!copy.py")
    assert paste_refusal(lambda root: pack_archive(root, config), tmp_path, "omit") == ["/copy.py", "/notes"]
    assert names(pack_archive(tmp_path, config)) == set(read_source_tree(tmp_path, config=config).files) == {"job.py"}
    assert not names(pack_archive(tmp_path / ".sage"))


@pytest.mark.parametrize("ignored", ["*.pt", "models/", "models/*", "*"])
@pytest.mark.parametrize("pattern", ["*.pt", "a.pt", "models/", "models", "/models/v1/a.pt", "models/**/*.pt"])
def test_rayignore_overrides_gitignore_but_brings_no_secret_along(tmp_path, ignored, pattern):
    files = {".gitignore": ignored, ".rayignore": f"# why\n\n!{pattern}\r\n", "models/v1/a.pt": "", "models/.env": ""}
    assert names(pack_archive(lay_out(tmp_path, files))) == {"models/v1/a.pt"}


@pytest.mark.parametrize(
    ("patterns", "sent"),
    [
        ("!.env", {".env"}),
        ("!*.pem", {"ca.pem"}),
        ("!results/", {"results/1/a"}),
        ("!results/1/a", {"results/1/a"}),
        ("*\n!*/\n!*.json", set()),
        ("!*/*.json", set()),
        ("!", set()),
    ],
)
def test_a_default_exclusion_is_lifted_only_by_name(tmp_path, patterns, sent):
    files = dict.fromkeys([".env", "ca.pem", "results/1/a", "credentials.json", ".docker/config.json"], "")
    files[".gitignore"] = "results/"
    assert names(pack_archive(lay_out(tmp_path, {**files, ".rayignore": patterns}))) == sent


def test_a_link_to_outside_is_followed_on_request(tmp_path):
    lay_out(tmp_path, {"lib/a.py": "", "lib/.env": "", "app/.rayignore": "!lib"})
    for link in ("app/lib", "app/other", "lib/lib"):
        (tmp_path / link).symlink_to(tmp_path / "lib")
    assert paste_refusal(pack_archive, tmp_path / "app", "omit") == ["/lib/lib", "/other"]
    assert names(pack_archive(tmp_path / "app")) == {"lib/a.py"}


def test_excludes_and_nested_rayignore_files_apply_to_a_module(tmp_path):
    lay_out(tmp_path / "lib", {"a.py": "", "a.csv": "", "sub/.rayignore": "*", "sub/b": ""})
    assert names(pack_archive(tmp_path / "lib", None, ["*.csv"], is_module=True)) == {"lib/a.py"}


@pytest.mark.parametrize("read", [pack_archive, read_source_tree])
def test_too_much_is_refused_with_the_limit_and_the_largest_files(tmp_path, read):
    os.truncate(lay_out(tmp_path, {"a.py": "", "big": ""}) / "big", 600 << 20)
    with pytest.raises(DeploymentError, match=r"(?s)limit is 500 MiB.*big \(600 MiB\)"):
        read(tmp_path)


def test_a_directory_of_many_small_files_is_named_in_place_of_larger_sources(tmp_path):
    files = {f"assets/icons/{number}.png": "x" for number in range(50)} | {"app.py": "xxx"}
    assert make_upload_too_large_error(lay_out(tmp_path, files), files, "1 MiB").fix.endswith(
        "such as assets/icons/ (0 MiB)"
    )
