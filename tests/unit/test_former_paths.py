"""Modules that have left SageLibrary can be imported, and run, by their former names."""

import importlib
import pkgutil
import subprocess
import sys

import pytest

from SageLibrary import blame
from SageLibrary.former_paths import MOVED_MODULES

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")


@pytest.mark.parametrize(("former", "current"), MOVED_MODULES.items())
def test_each_former_name_is_the_same_module(former, current):
    below = pkgutil.walk_packages(getattr(importlib.import_module(current), "__path__", []), f"{current}.")
    for name in (current, *(module.name for module in below if not module.name.endswith("__main__"))):
        module = importlib.import_module(name.replace(current, former, 1))
        assert module is importlib.import_module(name)
        assert module.__spec__.name == name


def test_names_that_left_their_module():
    assert importlib.import_module("SageLibrary.recording.verdict").judged is blame.classify_error
    assert importlib.import_module("SageLibrary.listeners.evidence").collect


def test_what_never_was_is_not_found():
    with pytest.raises(ModuleNotFoundError, match=r"SageLibrary\.report\.nothing"):
        importlib.import_module("SageLibrary.report.nothing")


def python(*arguments, cwd=None):
    return subprocess.run([sys.executable, *arguments], cwd=cwd, capture_output=True, text=True, check=False)


def test_an_import_warns_with_the_new_name():
    assert "use sage_results.report" in python("-c", "import SageLibrary.report").stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "text"),
    [
        ("report --help", "Usage"),
        ("running.cli --help", "Usage"),
        ("reference page.md page.html", ""),
        ("running.durations", "IndexError"),  # with its argument it would write into the package
    ],
)
def test_python_m(command, text, tmp_path):
    done = python("-m", *f"SageLibrary.{command}".split(), cwd=tmp_path)
    assert text in done.stdout + done.stderr
    assert text or (tmp_path / "page.md").read_text().startswith("#")


def test_the_console_by_its_former_name(tmp_path):
    (tmp_path / "one.robot").write_text("*** Test Cases ***\nNothing\n    No Operation\n")
    done = python("-m", "robot", "--console", "SageLibrary.running.progress.Progress", "one.robot", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert "PASS" in done.stdout
