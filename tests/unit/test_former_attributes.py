"""Attributes that release 0.2.0 had on the objects that public calls return, and where a suite uses a former name."""

from pathlib import Path

import pytest

from sage_cluster import ConfigManager
from sage_cluster.deployment.package import Package
from sage_cluster.deployment.wheel import PackageFile
from sage_cluster.operations import operations
from sage_lab import Capability
from sage_lab.compat import FormerProviderNames
from sage_lab.providers import Provider
from tests.support.robot_runs import run_robot_forked


class Farm(Provider):
    machines = build = get_build_settings = controller_address = None
    reasons = property(lambda _: {})

    def get_start_command(self):
        return "farm up"


def test_each_former_name_of_a_provider_is_a_method():
    assert all(callable(getattr(Provider, name)) for name in vars(FormerProviderNames) if not name.startswith("_"))


def test_a_former_name_reaches_the_method_of_the_subclass_and_warns_at_the_caller():
    provider = Farm("lab", Path())
    with pytest.deprecated_call(match="Farm.how_to_start is deprecated: use get_start_command") as warnings:
        assert provider.how_to_start() == "farm up"
    assert warnings[0].filename == __file__
    with pytest.deprecated_call():
        assert provider.unsupported(Capability.CLOCK, where="here").where == "here"


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_former_names_of_the_managers_objects(tmp_path):
    (tmp_path / "config.yaml").write_text("work: {jobs: {etl: run}}")
    assert ConfigManager(tmp_path / "config.yaml").load().work.is_declared is True
    (file,) = Package("shop", (), (), (), {}).with_text("a", "text").files
    assert (file.packed, file.deflated, list(file.chunks())) == (4, False, [b"text"])
    assert PackageFile.of(path="a", data=b"text") == file
    assert operations.Operations is operations.OperationRunner


def test_the_warning_about_a_former_keyword_has_its_file_and_line(tmp_path):
    suite = tmp_path / "old.robot"
    suite.write_text("*** Settings ***\nLibrary  SageLibrary\n*** Test Cases ***\nOld\n  Free The Port  head  1\n")
    done = run_robot_forked("--dryrun", "--outputdir", ".", "old.robot", cwd=tmp_path)
    assert f"``port taken``. ({suite}:5)" in done.stderr
