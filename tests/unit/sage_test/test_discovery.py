"""`sage-test try` finds an ordinary project's kind, directory and dependencies."""

from dataclasses import astuple

import pytest

from sage_test.trial.discovery import discover_application

FILES = {
    "alone.py": "import ray\nray.data.range(1)",
    "reads.py": "open('data/rows.csv')",
    "writes.py": "os.mkdir('data')\nwrite(rows, 'data/rows.csv')",
    "joins.py": "import sklearn.svm, stranger\nread(dirname(__file__) + '/data/' + name)",
    "data/rows.csv": "",
    "runs.py": "from ray import serve as s\nif __name__ == '__main__':\n    s.run(A.bind())",
    "binds.py": "from ray import serve\nmodel = B.bind()\napp = A.bind(model)",
    "p/pyproject.toml": 'project.dependencies = ["pandas"]',
    "p/bin/main.py": "from mine import search",
    "p/src/mine/__init__.py": "",
    "p/src/mine/search.py": "from .space import *",
    "p/src/mine/space.py": "from ray.tune import choice",
}


@pytest.mark.parametrize(
    ("typed", "found"),
    [
        ("alone.py", ("alone.py", False, "", ("ray[data]",))),
        ("writes.py", ("writes.py", False, "", ())),
        ("joins.py", ("joins.py", False, ".", ("scikit-learn",))),
        ("reads.py", ("reads.py", False, ".", ())),
        ("python -m alone", ("python -m alone", False, ".", ("ray[data]",))),
        ("p/bin/main.py -v", ("bin/main.py -v", False, "p", ("p/pyproject.toml", "ray[tune]"))),
        ("p/bin/main.py --in=data", ("p/bin/main.py --in=data", False, ".", ("p/pyproject.toml",))),
        ("runs.py", ("runs.py", True, "", ("ray[serve]",))),
        ("python runs.py", ("python runs.py", False, "", ("ray[serve]",))),
        ("binds.py", ("binds:app", True, ".", ("ray[serve]",))),
        ("serve run binds.app", ("binds.app", True, ".", ("ray[serve]",))),
    ],
)
def test_a_project_needs_no_options(tmp_path, monkeypatch, typed, found):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    assert astuple(discover_application(typed.split(), "", (), is_service=None)) == found
