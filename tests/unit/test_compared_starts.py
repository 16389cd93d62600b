"""Daemons are forked for exactly those Ray and Python releases whose forked start has equalled a plain one."""

import sys
import tomllib
from types import SimpleNamespace

import pytest
from packaging.specifiers import SpecifierSet
from scripts.compare_starts import NO_WHEEL, SAME, read_record
from scripts.tiers.contents import RAY_RELEASES, ROOT

from sage_cluster.on_node.forking import daemons

SUPPORTED = SpecifierSet(tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"])
MINORS = [minor for minor in range(9, 30) if f"3.{minor}" in SUPPORTED]


@pytest.mark.parametrize("minor", MINORS)
def test_every_allowed_ray_has_been_compared(minor):
    missing = [release for release in RAY_RELEASES if release not in read_record().get(f"3.{minor}", {})]
    assert not missing, f"run: sudo .venv/bin/python -m scripts.compare_starts python3.{minor}"


@pytest.mark.parametrize("minor", [MINORS[0] - 1, *MINORS, MINORS[-1] + 1])
def test_only_what_was_the_same_is_forked(minor, monkeypatch):
    outcomes = {"2.48.0": "", "2.99.0": "", **dict.fromkeys(RAY_RELEASES, ""), **read_record().get(f"3.{minor}", {})}
    for release, outcome in outcomes.items():
        modules = {"ray": SimpleNamespace(__version__=release)}
        python = SimpleNamespace(modules=modules, version_info=(3, minor, 0), implementation=sys.implementation)
        monkeypatch.setattr(daemons, "sys", python)
        assert outcome == NO_WHEEL or daemons.is_tested() == (outcome == SAME), release
