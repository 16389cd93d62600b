"""Every test belongs to a tier, and the tiers have what the manual says."""

import re
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from robot import running
from scripts.tiers import contents
from scripts.tiers.steps import Pytest, Step, Suites

from sage_test.running.defects import read_defects
from sage_test.running.rows import TemplateRowSelector
from tests.support.programs import make_program

ROOT = Path(__file__).parents[2]
DEFECTS = read_defects()
NIGHTS = [contents.make_tonights_tier(day) for day in range(len(contents.SLICES))]


def steps(kind, *tiers):
    return [step for tier in tiers for stage in tier.stages for step in stage if isinstance(step, kind)]


@pytest.fixture(scope="module")
def select():
    everything = running.TestSuite.from_file_system(ROOT / "robot", ROOT / "tests/images", ROOT / "tests/conda")
    everything.visit(TemplateRowSelector(*(name for name in contents.APPLICATION_ROWS if ": " in name)))

    def select_tests(*selections):
        return {
            f"{test.source.stem} / {test.name}"
            for step in selections
            for test in everything.all_tests
            if test.source.is_relative_to(ROOT / step.path)
            and (not step.include or test.tags.match(step.include))
            and not test.tags.match(step.exclude)
            and (test.name in step.tests if step.tests else ": " not in test.name)
        }

    return select_tests


def test_the_nights_run_every_robot_test_that_is_not_slow(select):
    everything = select(Suites("all"))
    assert len(everything) > 250
    assert everything - select(*steps(Suites, *NIGHTS)) == set()


def test_a_slow_robot_test_runs_on_some_night_or_by_a_make_target(select):
    recipes = [line for name in ("Makefile", "scripts/stress.sh") for line in (ROOT / name).read_text().splitlines()]
    whole = " ".join(
        line for line in recipes if "--exclude slow" not in line and not re.search("#|--include (?!slow)", line)
    )
    by_make = [Suites(path, path=path, exclude=()) for path in re.findall(r"robot/\S+\.robot", whole)]
    assert select(Suites("all", exclude=())) - select(*steps(Suites, *NIGHTS), *by_make) == set()


def test_each_main_suite_runs_both_with_and_without_a_token_within_three_nights(select):
    main = select(*(Suites(name, path=f"robot/{name}.robot") for name in ("lifecycle", "failure", "scaling")))
    nights = steps(Suites, *NIGHTS[:3])
    assert select(*(step for step in nights if contents.WITH_TOKEN in step.variables)) == main
    assert select(*(step for step in nights if not step.variables)) > main


def test_the_nights_run_every_pytest_file_with_and_without_the_smoke_mark():
    files = {*ROOT.glob("tests/**/test_*.py")} - {*ROOT.glob("tests/own_project/*")}  # `make wheel` runs that
    assert "libvirt" in steps(Step, contents.make_nightly_tier("", contents.SLICES["vagrant"]))[0].arguments[-1]
    assert "tests/vagrant\n" in (ROOT / "scripts/fresh/libvirt.sh").read_text()
    files -= {*ROOT.glob("tests/vagrant/*")}
    assert len(files) > 300
    for marker in ("smoke", "not smoke"):
        paths = {ROOT / path for step in steps(Pytest, *NIGHTS) if step.markers in {"", marker} for path in step.paths}
        assert [file for file in files if paths.isdisjoint([file, *file.parents])] == []


def test_every_file_that_asks_for_the_box_is_in_the_slice_that_builds_it():
    checks = ("check_user_mode_linux()", ".describe_missing_files()", "test_logind import")  # the last, its fixture
    asking = {file for file in ROOT.glob("tests/integration/**/*.py") if any(map(file.read_text().count, checks))}
    tier = contents.make_nightly_tier("uml", contents.SLICES["uml"])
    assert asking == {ROOT / path for step in steps(Pytest, tier) for path in step.paths}


def test_the_manual_lists_every_part_and_slice():
    rows = [line for line in (ROOT / "docs/contributing.md").read_text().splitlines() if line.startswith("| `")]
    listed = " ".join(row.split("|")[1] for row in rows)
    assert [name for name in (*contents.list_nightly_parts(0), *contents.SLICES) if f"`{name}`" not in listed] == []


def test_no_step_selects_nothing(select):
    tiers = (contents.QUICK, contents.CI, *NIGHTS)
    assert [step.name for step in steps(Suites, *tiers) if not select(step)] == []
    assert [step.name for step in steps(Pytest, *tiers) if not step.paths] == []
    shards = {defect.compute_shard_number(contents.DEFECT_SHARDS) for defect in DEFECTS}
    assert shards == set(range(1, contents.DEFECT_SHARDS + 1))


def test_the_quick_tier_is_named_by_enough_planted_defects_and_is_part_of_ci(select):
    quick = select(*steps(Suites, contents.QUICK))
    assert sum(defect.caught_by in quick for defect in DEFECTS) >= 93
    assert quick < select(*steps(Suites, contents.CI))


def test_each_application_has_a_row_every_night(select):
    rows = select(Suites("rows", tests=contents.APPLICATION_ROWS))
    assert len(rows) == len(contents.APPLICATION_ROWS) == len([*ROOT.glob("resources/applications/*/")])


def test_the_nightly_releases_are_one_of_each_minor_release_that_the_project_allows():
    dependencies = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    (allowed,) = (one.specifier for one in map(Requirement, dependencies) if one.name == "ray")
    minors = [f"2.{minor}" for minor in range(200) if f"2.{minor}.0" in allowed]
    nights = steps(Suites, *map(contents.make_tonights_tier, range(len(minors))))
    assert [step.environ["SAGE_LAB_RAY"].rpartition(".")[0] for step in nights if step.environ] == minors


def test_the_vagrant_smoke_test_is_skipped_only_after_a_pass_with_the_same_inputs(tmp_path):
    for directory in ("scripts", ".ci"):
        (tmp_path / directory).mkdir()
    script = shutil.copy(ROOT / "scripts/vagrant-smoke.sh", tmp_path / "scripts")
    make_program(tmp_path / "git", '#!/bin/sh\necho "$@" >inputs; echo "$TREE"\n')
    make_program(tmp_path / "make", "#!/bin/sh\necho booted; exit $STATUS\n")

    def run(tree, status):
        environ = {"PATH": f"{tmp_path}:/usr/bin:/bin", "TREE": tree, "STATUS": str(status)}
        ended = subprocess.run([script], env=environ, capture_output=True, text=True, check=False)
        return ended.returncode, "booted" in ended.stdout

    runs = [run("a", 1), run("a", 0), run("a", 1), run("b", 1), run("b", 1), run("a", 1)]
    assert runs == [(1, True), (0, True), (0, False), (1, True), (1, True), (0, False)]
    inputs = [word.removeprefix("HEAD:") for word in (tmp_path / "inputs").read_text().split()[1:]]
    assert "Vagrantfile" in inputs
    assert [path for path in inputs if not (ROOT / path).exists()] == []
