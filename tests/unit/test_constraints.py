"""constraints.txt pins what pyproject.toml asks for, by names and versions only."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

PROJECT = Path(__file__).parents[2]
LINES = (PROJECT / "constraints.txt").read_text().splitlines()
PINS = [Requirement(line) for line in LINES if not line.startswith("#")]


def test_every_line_is_a_name_with_one_exact_version():
    assert [str(pin) for pin in PINS if pin.url or [one.operator for one in pin.specifier] != ["=="]] == []


@pytest.mark.parametrize("python", ["3.11", "3.12", "3.13", "3.14"])
def test_every_dependency_has_a_pin_in_its_range(python):
    """Else run `make constraints`."""
    environment = {"python_version": python, "python_full_version": f"{python}.0"}
    pinned = {
        canonicalize_name(pin.name): next(iter(pin.specifier)).version
        for pin in PINS
        if pin.marker is None or pin.marker.evaluate(environment)
    }
    project = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
    for group in (project["dependencies"], *project["optional-dependencies"].values()):
        for wanted in map(Requirement, group):
            assert pinned[canonicalize_name(wanted.name)] in wanted.specifier, wanted


def test_no_pluggy_is_allowed_that_cannot_load_the_pytest_plugin():
    """pluggy 1.0 rejects ``hookimpl(wrapper=True)``, and every pytest run of the environment loads the plugin."""
    dependencies = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]["dependencies"]
    (allowed,) = (one.specifier for one in map(Requirement, dependencies) if one.name == "pluggy")
    assert list(allowed.filter(["1.0.0", "1.2.0"])) == ["1.2.0"]
