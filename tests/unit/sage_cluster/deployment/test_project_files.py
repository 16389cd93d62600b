"""Dependencies are read from a project's own files, and no file name is taken for a package."""

import pytest

from sage_apps.spec.versions import read_declared_requirements
from sage_cluster.errors import DeploymentError

PROJECT = '[project]\ndependencies = ["a>1"]\noptional-dependencies = {fast = ["b"]}\n'
LOCK = """
[[package]]
name = "a"
version = "2"
source = {registry = "https://example.invalid"}
resolution-markers = ["python_version < '3.12'"]
[[package]]
name = "mine"
source = {editable = "."}
"""


@pytest.fixture
def read(tmp_path):
    def read_file(name, project=PROJECT):
        files = {"pyproject.toml": project, "own.txt": "-e .[fast]", "c.txt": "c"}
        for file, text in (files | ({name: LOCK} if name.endswith(".lock") else {})).items():
            (tmp_path / file).write_text(text, encoding="utf-8-sig")
        return read_declared_requirements([str(tmp_path / name)])

    return read_file


@pytest.mark.parametrize(
    ("project", "specifiers"),
    [
        (PROJECT, ("a>1",)),
        ("[tool.ruff]", ()),
        ('project.dynamic = ["dependencies"]\ntool.setuptools.dynamic.dependencies.file = ["c.txt"]', ("c",)),
        (
            '[tool.poetry.dependencies]\npython = "^3"\na = "^0.2.1"\nb = {version = "~1.2", extras = ["x"]}\nc = "*"',
            ("a<0.3.0,>=0.2.1", "b[x]<1.3,>=1.2", "c"),
        ),
    ],
)
def test_a_project_declares_its_dependencies(read, project, specifiers):
    assert read("pyproject.toml", project).specifiers == specifiers


def test_a_lock_file_pins_them_and_a_requirements_file_can_include_them(read):
    assert read("own.txt").specifiers == ("a>1", "b")
    for locked in (read("pdm.lock"), read("uv.lock")):
        assert (locked.specifiers, locked.constraints) == (("a>1",), ("a==2; (python_version < '3.12')",))


def test_an_extra_that_names_its_own_project_is_not_looked_up(read):
    project = '[project]\nname = "My_App"\noptional-dependencies = {fast = ["my-app[more]"], more = ["b"]}'
    assert read("own.txt", project).specifiers == ("b",)


@pytest.mark.parametrize(
    ("name", "project", "problem"),
    [
        ("setup.py", PROJECT, "this kind of file"),
        ("absent.toml", PROJECT, "No such file"),
        ("pyproject.toml", "[project", "cannot be read"),
        ("pyproject.toml", 'project.dependencies = "abc"', "cannot be read"),
        ("pyproject.toml", "x = " + "[" * 5000, "cannot be read"),
        ("pyproject.toml", f'{PROJECT}[[tool.pdm.source]]\nname = "corp"', "indexes of PDM"),
    ],
)
def test_what_cannot_be_read_is_refused(read, name, project, problem):
    with pytest.raises(DeploymentError, match=problem):
        read(name, project)
