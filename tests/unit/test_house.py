"""The rules of the house: what lies where, who may import whom, and that a dry run touches no machine."""

from __future__ import annotations

import importlib
import importlib.util
import os
import pkgutil
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
BIN = Path(sys.executable).parent


def run(*argv: str, home: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        argv,
        cwd=ROOT,
        env={**os.environ, "SAGE_LAB_HOME": str(home / "labs")},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


def test_the_suites_folder_holds_no_python_which_would_shadow_robot() -> None:
    assert (ROOT / "robot").is_dir()
    assert list((ROOT / "robot").rglob("*.py")) == []


def test_who_may_import_whom(tmp_path: Path) -> None:
    done = run(str(BIN / "lint-imports"), "--no-cache", home=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert ", 0 broken" in done.stdout


@pytest.mark.slow
def test_a_dry_run_of_all_suites_passes_and_makes_no_lab(tmp_path: Path) -> None:
    options = ("--dryrun", "--outputdir", str(tmp_path / "out"))
    done = run(str(BIN / "robot"), *options, "robot", home=tmp_path)
    assert done.returncode == 0, done.stdout
    assert ", 0 failed" in done.stdout
    assert "[ WARN ]" not in done.stdout + done.stderr
    assert not (tmp_path / "labs").exists()


def test_python_names_in_suites_and_resources_are_there() -> None:
    """A dry run evaluates no expression, so it misses a module that has moved."""
    pattern = re.compile(r"\b(?:SageLibrary|sage_(?:apps|cli|cluster|harness|lab|results|test))(?:\.[A-Za-z_]\w*)+")
    paths = [*ROOT.glob("robot/**/*.robot"), *ROOT.glob("tests/*/*.robot"), *ROOT.glob("resources/**/*.resource")]
    names = {name for path in paths for name in pattern.findall(path.read_text(encoding="utf-8"))}
    assert names
    for name in sorted(names):
        pkgutil.resolve_name(name)


def named_by_scripts() -> list[tuple[str, str, str]]:
    """Each module that a script names, with what it takes of it, and the script."""
    named = r"(?:-m |from |libdoc --quiet )((?:sage_[a-z]+|SageLibrary)[\w.]*)(?: import (\w+))?"
    return [
        (script.name, module, name)
        for script in sorted([*ROOT.glob("provision/**/*.sh"), *ROOT.glob("scripts/*.sh")])
        for module, name in re.findall(named, script.read_text(encoding="utf-8"))
    ]


@pytest.mark.parametrize(("script", "module", "name"), named_by_scripts())
def test_modules_that_a_script_names_are_there(script: str, module: str, name: str) -> None:
    package, _, last = module.rpartition(".")
    found = importlib.import_module(package if last[:1].isupper() and package else module)
    assert not name or hasattr(found, name) or importlib.util.find_spec(f"{module}.{name}"), (
        f"{script}: {module}.{name}"
    )


def test_vagrant_is_no_topic_where_it_is_not_used() -> None:
    """python-vagrant warns at its import where there is no Vagrant."""
    program = "import sys, sage_lab.cli.main, sage_lab.faults, SageLibrary; print('vagrant' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert (done.stdout, done.stderr) == ("False\n", "")
