"""The trial of a Ray beyond the project's bound says what happened. pip's list and the runner are stand-ins."""

import click
import pytest
from scripts import newer_ray

from tests.support.programs import make_program


@pytest.mark.parametrize(
    ("releases", "status", "tried", "outcome"),
    [
        (["2.9.0", "2.55.1"], 0, "", "no Ray is newer"),
        (["2.55.1", "2.200.0", "2.99.0"], 0, "2.200.0", "passed"),
        (["3.0.0"], 1, "3.0.0", "failed with exit status 1"),
        (None, 0, "", "no Ray was tried: no index"),
    ],
)
def test_the_outcome(tmp_path, monkeypatch, capfd, releases, status, tried, outcome):
    def list_releases():
        if releases is None:
            raise click.ClickException("no\nindex")
        return releases

    make_program(tmp_path / "sage-test", f'#!/bin/sh\nprintf %s "$SAGE_LAB_RAY"; exit {status}\n')
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    monkeypatch.setattr(newer_ray, "_list_ray_releases", list_releases)
    assert outcome in newer_ray.try_newer_ray()
    assert capfd.readouterr().out == tried
