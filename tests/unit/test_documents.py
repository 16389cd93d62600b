"""Documents that are made from the source are current and whole; links and commands in the others lead somewhere."""

from __future__ import annotations

import importlib.util
import re
from functools import cache
from pathlib import Path
from types import ModuleType

import click
import pytest
import yaml
from scripts.add_details import add_details, insert_details

from sage_cluster import errors as cluster_errors
from sage_cluster.cli.main import main as sage_cluster
from sage_lab import errors as lab_errors
from sage_lab.cli.main import main as sage_lab
from sage_test.running.cli import main as sage_test

ROOT = Path(__file__).parents[2]
DOCUMENTS = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]


def _script(name: str) -> ModuleType:
    spec = importlib.util.spec_from_file_location(name, ROOT / "scripts" / f"{name}.py")
    assert spec
    assert spec.loader
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.fixture(scope="module")
def errors() -> ModuleType:
    script = _script("list_errors")
    find_messages = script.find_error_messages
    script.find_error_messages = cache(lambda package: list(find_messages(package)))  # each call parses a whole package
    return script


@pytest.fixture(scope="module")
def advice(errors: ModuleType) -> dict[str, dict[str, str]]:
    advice: dict[str, dict[str, str]] = yaml.safe_load(errors.ERROR_FIXES_PATH.read_text(encoding="utf-8"))
    return advice


@pytest.mark.slow
def test_the_list_of_errors_is_current(errors: ModuleType, advice: dict[str, dict[str, str]]) -> None:
    page = (ROOT / "docs" / "errors.md").read_text(encoding="utf-8")
    assert page == errors.render_page(advice), "run 'make docs'"


def test_the_picture_of_the_packages_is_current() -> None:
    assert (ROOT / "docs" / "packages.svg").read_text(encoding="utf-8") == _script("draw_packages").draw_diagram(), (
        "run 'make docs'"
    )


def test_the_python_api_is_current() -> None:
    page = (ROOT / "docs" / "python-api.md").read_text(encoding="utf-8")
    assert page == add_details("python-api.md", _script("list_api").render_page()), "run 'make docs'"
    assert "`stop_cluster(*, force" in page


def test_the_python_api_shows_no_internals_of_the_context() -> None:
    page = _script("list_api").render_page()
    entry = page.partition("### ClusterContext\n")[2].partition("\n### ")[0]
    assert re.findall(r"^- `([\w.]+)", entry, re.MULTILINE) == ["ClusterContext.of", "close"]
    assert not re.findall("Coordinator|SshPool|OperationRunner|SharedConfig|SharedMembership|RayNodes", page)


def test_the_command_reference_is_current() -> None:
    page = (ROOT / "docs" / "commands.md").read_text(encoding="utf-8")
    assert page == add_details("commands.md", _script("list_commands").render_page()), "run 'make docs'"
    assert "\n### sage-cluster config set\n" in page
    assert "\n### sage-lab watch\n" in page, "commands from entry points must be listed"
    assert "sage-cluster config show" not in page, "SAGE's names must stay hidden"


def test_the_journal_events_and_state_files_are_current() -> None:
    state = _script("list_state")
    descriptions = yaml.safe_load(state.DESCRIPTIONS_PATH.read_text(encoding="utf-8"))
    assert (ROOT / "docs" / "state.md").read_text(encoding="utf-8") == state.render_page(descriptions), (
        "run 'make docs'"
    )


def test_details_follow_their_entry_and_sections_follow_its_subsections():
    page = "## tool\n\n```\n# comment\n```\n\n### tool run\nRuns.\n\n## other\n\n### other run\n"
    details = {"tool": "### Keys\n", "tool run": "Rarely.\n", "other": "Always.\n"}
    assert insert_details(page, details).split("\n\n")[2:] == [
        *("### tool run\nRuns.", "Rarely.", "### Keys"),
        *("## other", "Always.", "### other run\n"),
    ]
    with pytest.raises(ValueError, match="0 entries 'comment'"):
        insert_details(page, {"comment": "Lost."})


def test_a_journal_event_needs_a_description() -> None:
    with pytest.raises(ValueError, match="quarantined"):
        _script("list_state").render_page({"events": {}})


def test_journal_events_are_derived_through_variables() -> None:
    source = "event = 'up' if ok else 'down'; details = {'error': 1}; journal.record(event, node=1, **details)"
    assert _script("list_state").find_journal_events([source]) == {"up": {"node", "error"}, "down": {"node", "error"}}


@pytest.mark.parametrize("arguments", ["name", "f'{kind} failed'", "'up', **details()", "'up', **{**details}"])
def test_a_journal_event_that_cannot_be_derived_is_an_error(arguments: str) -> None:
    with pytest.raises(ValueError, match="cannot derive"):
        _script("list_state").find_journal_events([f"journal.record({arguments})"])


@pytest.mark.slow
def test_every_message_has_a_cause_and_says_what_to_do(errors: ModuleType, advice: dict[str, dict[str, str]]) -> None:
    fixes = advice["fix"]
    found = [message for package in errors.SECTION_TITLES_BY_PACKAGE for message in errors.find_error_messages(package)]
    assert len(found) > 200
    undocumented = [
        f"{m.location}: {m.error_class_name}"
        for m in found
        if not errors.read_error_descriptions(m.package).get(m.error_class_name)
    ]
    assert not undocumented, "give the class a docstring"
    lack = [
        f"{m.location}: {m.text}" for m in found if not (m.fix or fixes.get(m.text) or fixes.get(m.error_class_name))
    ]
    assert not lack, "give the error a fix=, or an entry in docs/fixes.yaml"


@pytest.mark.slow
def test_remedies_are_shown_as_printed_and_none_is_empty(errors: ModuleType, advice: dict[str, dict[str, str]]) -> None:
    page = errors.render_page(advice)
    assert "| once that run has ended: sudo chown -R --from=0 …:… … |" in page
    assert not re.findall(r".*(?:\| +\||\| <br>.*|What to do:\*\* )$", page, re.MULTILINE)


def test_errors_of_one_name_have_their_own_descriptions(errors: ModuleType) -> None:
    for module in (cluster_errors, lab_errors):
        assert (
            errors.read_error_descriptions(module.__package__)["CommandTimeoutError"]
            == module.CommandTimeoutError.__doc__
        )


@pytest.mark.slow
def test_every_entry_of_the_fixes_is_used(errors: ModuleType, advice: dict[str, dict[str, str]]) -> None:
    found = [message for package in errors.SECTION_TITLES_BY_PACKAGE for message in errors.find_error_messages(package)]
    without = [message for message in found if not message.fix]
    assert (
        not set(advice["fix"])
        - {message.text for message in without}
        - {message.error_class_name for message in without}
    )
    assert not set(advice["why"]) - {message.text for message in found}


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_links_lead_somewhere(document: Path) -> None:
    links = re.findall(r"\]\((?!https?:|#|mailto:)([^)#\s]+)", document.read_text(encoding="utf-8"))
    assert not [link for link in links if not (document.parent / link).exists()]


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_make_targets_that_a_document_names_exist(document: Path) -> None:
    known = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE))
    named = set(re.findall(r"(?:^|`|sudo )make ([a-z][a-z-]*)", document.read_text(encoding="utf-8"), re.MULTILINE))
    assert not named - known


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_commands_that_a_document_names_exist(document: Path) -> None:
    programs = {"sage-cluster": sage_cluster, "sage-lab": sage_lab, "sage-test": sage_test}
    known = {program: _names(command) for program, command in programs.items()}
    command = r"(?:^|[`$] ?|-- )(sage-cluster|sage-lab|sage-test) ([a-z]+(?:-[a-z]+)*)"
    named = re.findall(command, document.read_text(encoding="utf-8"), re.M)
    assert not [f"{program} {command}" for program, command in named if command not in known[program]]


def _names(command: click.Command) -> set[str]:
    assert isinstance(command, click.Group)
    return set(command.list_commands(click.Context(command)))
