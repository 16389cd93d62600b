"""Ignore files are read as git and people write them."""

import subprocess

import pytest

from sage_cluster.deployment.file_selection import UploadOptions
from sage_cluster.deployment.source_tree import select_upload_files
from sage_cluster.errors import DeploymentError
from tests.support.projects import lay_out

NAMES = ("run-1", "run-a", "run-b", "run-Z", "run--", "run-[", "客户.csv", "a\x0cb", "b")


def list_uploaded(directory, **options):
    return {*select_upload_files(directory, UploadOptions(**options)).files} - {".gitignore", ".rayignore"}


@pytest.mark.parametrize(
    "pattern",
    ["run-[0-9a-Z]", "run-[[:digit:]]", "run-[![:lower:]]", "run-[a-]", "run-\\[", "run-a\\", "a\x0cb", "run-[^z-a]"],
)
def test_a_pattern_omits_what_git_omits(tmp_path, pattern):
    lay_out(tmp_path, {**dict.fromkeys(NAMES, ""), ".gitignore": pattern})
    script = "git init -q && git ls-files -z --others --exclude-from=.gitignore"
    kept = {*subprocess.check_output(["sh", "-c", script], cwd=tmp_path, text=True).split("\0")} - {"", ".gitignore"}
    assert list_uploaded(tmp_path) == kept
    (tmp_path / ".gitignore").unlink()
    assert list_uploaded(tmp_path, exclude=[pattern]) == kept


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_file_is_read_as_people_save_it(tmp_path, encoding, line_end):
    lay_out(tmp_path, dict.fromkeys(NAMES, ""))
    (tmp_path / ".rayignore").write_bytes(f"客户.csv{line_end}b{line_end}".encode(encoding))
    assert list_uploaded(tmp_path) == {*NAMES} - {"客户.csv", "b"}


def test_a_comment_may_have_any_encoding(tmp_path):
    (lay_out(tmp_path, {"a": "", "b": ""}) / ".gitignore").write_bytes("# café\nb".encode("latin-1"))
    assert list_uploaded(tmp_path) == {"a"}


@pytest.mark.parametrize("content", ["客户.csv".encode("gbk"), "b".encode("utf-16-le"), None])
def test_a_file_that_cannot_be_read_stops_the_upload(tmp_path, content):
    file = tmp_path / ".rayignore"
    file.write_bytes(content) if content else file.symlink_to("missing")
    with pytest.raises(DeploymentError, match=r"\.rayignore: the ignore file .*nothing was sent"):
        list_uploaded(tmp_path)
