"""The hand-written pages agree with the code: anchors, commands, names and reference tables. They tell no history."""

from __future__ import annotations

import re
import shlex
from dataclasses import fields
from itertools import takewhile
from pathlib import Path

import pytest
import yaml

from sage_cluster import ConfigManager, NodeState
from sage_cluster.config.schema import RecoveryConfig
from sage_cluster.supervision.health import FAILURE_CONFIRMATION_SECONDS, Health, RepairAction
from sage_harness.managers.definition import ManagerDefinition
from sage_lab.faults import catalogue
from sage_lab.inventory import Inventory, InventoryMachine
from sage_lab.provider_names import PROVIDER_CLASS_PATHS
from sage_lab.providers.registry import load_provider_class
from sage_lab.topology import Topology
from sage_results.recording.verdict import EXIT_STATUS_BY_OUTCOME, OUTCOMES_BY_SEVERITY, Outcome
from sage_test.reference.keywords import load_keywords
from tests.support.manual import (
    ALL_PAGES,
    BLOCK,
    DOCS,
    PAGES,
    PRODUCT,
    ROOT,
    command_lines,
    each_page,
    mistakes,
    read,
    sources,
    spans,
)

HISTORY = re.compile(
    r"\b20\d\d-\d\d-\d\d\b|\b(?:issue|PR) #?\d+|(?-i:\b(?:January|February|March|April|June|July|August|September|"
    r"October|November|December)\b)|\b(?:fixed since|since then|pass(?:es)? now|any ?more|previously|formerly|"
    r"used to be|at first|an earlier version|so far|yesterday|today)\b",
    re.IGNORECASE,
)
NOT_IN_THE_ENVIRONMENT = {"SAGE_HOME", "SAGE_RESOURCES", "SAGE_CLUSTER_LAB", "SAGE_KVM_RUNNER"}
"""A Python constant, a variable of Robot Framework, and two of a GitHub repository."""
STANDARD_VARIABLES = re.compile(r"PATH|PYTHON\w+|NO_PROXY|USER|SUDO_\w+|GITHUB_\w+|PYTEST_\w+|MAKE\w*")


def section(page: str, heading: str) -> str:
    """The text below a heading, with its subsections."""
    _, level, rest = re.split(rf"\n(##+) {heading}\n", read(DOCS / page), maxsplit=1)
    return re.split(rf"\n#{{2,{len(level)}}} ", rest)[0]


def table(text: str, first_heading: str) -> list[list[str]]:
    """The cells of the first table that has this first column."""
    lines = text[text.index(f"\n| {first_heading} |") + 1 :].splitlines()[2:]
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in takewhile(bool, lines)]


def first_column(text: str, first_heading: str) -> set[str]:
    return {name for row in table(text, first_heading) for name in spans(row[0])}


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.+)$", BLOCK.sub("", read(page)), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", ALL_PAGES, ids=lambda page: page.name)
def test_links_lead_to_existing_headings(page):
    links = re.findall(r"\]\(((?:[\w./-]+\.md)?)#([^)]+)\)", read(page))
    assert not [(file, name) for file, name in links if name not in anchors(page.parent / file if file else page)]


def test_pages_that_the_product_names_exist():
    texts = sources(*PRODUCT, ".github", "robot.toml", "benchmarks")
    named = {found for text in texts.values() for found in re.findall(r"\bdocs/([\w-]+\.md)(?:#([\w-]+))?", text)}
    assert not [page for page, _ in named if not (DOCS / page).exists()]
    assert not [(page, name) for page, name in named if name and name not in anchors(DOCS / page)]


def test_the_readme_links_every_page():
    listed = read(ROOT / "README.md").partition("\n## Documentation\n")[2]
    assert not [page.name for page in DOCS.glob("*.md") if f"(docs/{page.name})" not in listed]


@each_page
def test_no_page_tells_history(page):
    phrases = HISTORY.findall(re.sub(r"\s+", " ", BLOCK.sub("", read(page))))
    assert not phrases


@each_page
def test_subcommands_and_options_exist(page):
    assert not [(shlex.join(words), wrong) for words in command_lines(read(page)) for wrong in mistakes(words)]


@pytest.mark.parametrize(
    ("text", "wrong"),
    [
        ("`sage-cluster --config a.yaml config chek`", "chek"),
        ("```\nsage-lab exec -- sage-cluster start --dry  # comment\n```", "--dry"),
        ("`KEEP_LAB=1 sage-test run --rerun 1 --fast robot`", "--fast"),
    ],
)
def test_a_wrong_command_is_found(text, wrong):
    assert [found for words in command_lines(text) for found in mistakes(words)] == [wrong]


@each_page
def test_paths_exist(page):
    in_a_users_project = {
        "application.robot",
        "morning.robot",
        "by-hand.robot",
        "own.robot",
        "orders.robot",
        "shop.robot",
        "faults.robot",
    }
    paths = re.findall(r"(?<![\w/.-])(?:libraries|provision|resources|robot|scripts|tests)/[\w./-]*\w", read(page))
    assert not [path for path in paths if not (ROOT / path).exists() and Path(path).name not in in_a_users_project]


@each_page
def test_modules_and_tests_exist(page):
    files = sources("libraries", "tests", "benchmarks", "scripts")
    names = spans(read(page))
    modules = [name for name in names if re.fullmatch(r"(\w+/)+\w+\.py|test_\w+\.py", name)]
    known = [*map(str, files), *map(str, sources("resources"))]
    assert not [name for name in modules if not any(path.endswith(f"/{name}") for path in known)]
    functions = [name for name in names if re.fullmatch(r"test_\w+", name)]
    assert not [name for name in functions if not any(f"def {name}(" in text for text in files.values())]


def test_keywords_exist():
    known = {keyword.name for keyword in load_keywords()} | {"Wait Until Keyword Succeeds", "Test Teardown"}
    tests = {line.split("  ")[0] for text in sources("robot").values() for line in text.splitlines()}
    cells = {span.split("  ")[0] for page in PAGES for span in spans(read(page))}
    assert not {cell for cell in cells if re.fullmatch(r"[A-Z][a-z]*( [A-Z][a-z]*)+", cell)} - known - tests


@each_page
def test_configuration_keys_exist(page):
    reference = read(DOCS / "configuration.md")
    for part in ("head", "worker", "cluster", "recovery", "deploy", "ssh", "remote", "work"):
        known = first_column(section("configuration.md", part), "key")
        if part in {"head", "worker"}:
            known |= first_column(reference, "key")  # the settings of every node
        named = {found[1] for span in spans(read(page)) if (found := re.match(rf"{part}\.(\w+)(?::|$)", span))}
        assert not named - known - {"resource", "yaml"}, part


@pytest.mark.parametrize("page", ["cluster.md", "operations.md"])
def test_example_configurations_load(page, tmp_path):
    examples = [block for language, block in BLOCK.findall(read(DOCS / page)) if language == "yaml"]
    assert examples
    (tmp_path / "serve.yaml").write_text(read(ROOT / "resources/applications/shop/serve.yaml"), encoding="utf-8")
    for number, example in enumerate(examples):
        path = tmp_path / f"{number}.yaml"
        path.write_text(example, encoding="utf-8")
        for part, values in yaml.safe_load(example).items():
            for key in values if isinstance(values, dict) else ():
                assert ConfigManager(path).get(f"{part}.{key}")


def test_the_description_of_other_managers_is_documented():
    text = section("sage.md", "Test other managers") + section("commands.md", "A file of commands")
    [example] = [block for language, block in BLOCK.findall(text) if language == "yaml"]
    ManagerDefinition.model_validate(yaml.safe_load(example))
    assert first_column(text, "key") == set(ManagerDefinition.model_fields)


def test_the_example_of_the_readme_is_in_its_suite():
    [example] = [block for language, block in BLOCK.findall(read(ROOT / "README.md")) if language == "robotframework"]
    assert set(example.splitlines()) <= set(read(ROOT / "robot/failure.robot").splitlines())


def test_the_readme_counts_the_faults():
    [count] = re.findall(r"over (\d+) kinds of fault", read(ROOT / "README.md"))
    assert int(count) < len(list(catalogue())) <= int(count) + 10


def test_every_suite_is_listed():
    suites = {f"robot/{path.name}" for path in (ROOT / "robot").glob("[!_]*.robot")}
    assert first_column(section("running-tests.md", "Suites"), "suite") == suites


def test_one_table_has_the_verdicts_by_severity():
    rows = table(section("running-tests.md", "Verdicts"), "verdict")
    assert [row[:2] for row in rows] == [
        [verdict.value, str(EXIT_STATUS_BY_OUTCOME[verdict])]
        for verdict in OUTCOMES_BY_SEVERITY
        if verdict is not Outcome.KNOWN
    ]
    assert [page.name for page in PAGES if re.search(r"\n\| \W*infra\W", read(page))] == ["running-tests.md"]


def test_every_node_state_is_listed():
    assert first_column(section("cluster.md", "Node states"), "state") == {state.value for state in NodeState}


def test_every_supervisor_state_and_repair_is_listed():
    text = section("architecture.md", "The supervisor")
    assert first_column(text, "state") == set(Health)
    assert first_column(text, "repair") == set(RepairAction) - {RepairAction.NONE}
    assert set(filter(str.isidentifier, spans(text))) <= {
        *Health,
        *RepairAction,
        *RecoveryConfig.model_fields,
        "recovery",
    }
    assert f"for {FAILURE_CONFIRMATION_SECONDS:g} s" in text


def test_the_defaults_of_stress_are_those_of_the_suite():
    suite = dict(re.findall(r"^\$\{(\w+)\} +(\S+)$", read(ROOT / "robot/stress.robot"), re.MULTILINE))
    rows = {spans(row[0])[0]: spans(row[1]) for row in table(section("running-tests.md", "Stress"), "variable")}
    assert rows.keys() == suite.keys()
    assert not [name for name, default in rows.items() if default and default != [suite[name]]]


def test_every_provider_is_listed_with_its_unsupported_faults():
    rows = {spans(row[0])[0]: set(spans(row[-1])) for row in table(section("labs.md", "Providers"), "provider")}
    assert rows.keys() == PROVIDER_CLASS_PATHS.keys()
    lacking = {
        name: {kind.name for kind in catalogue() if kind.needs in load_provider_class(name).reasons}
        for name in PROVIDER_CLASS_PATHS
    }
    assert rows["container"] == lacking["container"] == lacking["compose"]
    assert rows["vagrant"] == lacking["vagrant"]
    assert rows["uml"] >= lacking["uml"]  # `rejecting` is refused only by a running lab
    assert rows["static"] - {"container"} <= lacking["static"]


def test_every_topology_key_is_listed_with_its_default():
    rows = table(section("commands.md", "Topology keys"), "key")
    defaults = {spans(row[0])[0]: yaml.safe_load(spans(row[1])[0]) for row in rows}
    assert list(defaults) == [field.name for field in fields(Topology)]
    assert Topology.from_mapping(defaults, where="labs.md") == Topology()


def test_every_inventory_key_is_listed():
    keys = {field.name for field in (*fields(Inventory), *fields(InventoryMachine))} - {"path"}
    assert first_column(section("commands.md", "Inventory keys"), "inventory key") == keys


def variables_read() -> set[str]:
    """Every SAGE_ variable, and the others that the controller's code, the scripts and the Makefile read."""
    found = set()
    for path, text in sources(*PRODUCT).items():
        found |= set(re.findall(r"\bSAGE_[A-Z_]*[A-Z]\b", text))
        if path.name == "Makefile":
            found |= set(re.findall(r"\$\(([A-Z_]+)\)", text))
        elif path.suffix == ".sh" and "resources" not in path.relative_to(ROOT).parts:
            found |= set(re.findall(r"\$\{([A-Z_]+):[-+?]", text))
        elif path.is_relative_to(ROOT / "libraries") and "on_node" not in path.parts:
            found |= set(re.findall(r'(?:os\.environ\.get\(|envvar=)"([A-Z_]+)"', text))
    return {name for name in found - NOT_IN_THE_ENVIRONMENT if not STANDARD_VARIABLES.fullmatch(name)}


def variables_listed() -> set[str]:
    text = section("commands.md", "Environment variables") + section("running-tests.md", "Make variables")
    return {span for span in spans(text) if re.fullmatch(r"[A-Z_]+", span)}


def test_every_environment_variable_is_listed():
    missing = variables_read() - variables_listed()
    assert not missing, (
        f"add {sorted(missing)} to docs/details/commands.yaml, or those of make to docs/running-tests.md"
    )


def test_every_listed_environment_variable_exists():
    code = "\n".join(sources(*PRODUCT).values())
    assert not [name for name in variables_listed() - variables_read() if f'"{name}"' not in code]
    named = {name for page in PAGES for name in re.findall(r"\bSAGE_[A-Z_]+", read(page))}
    assert not named - variables_listed() - NOT_IN_THE_ENVIRONMENT


def test_the_sections_of_the_run_page_are_listed():
    template = read(ROOT / "libraries/sage_results/report/templates/run.html.j2")
    listed = [row[0] for row in table(section("running-tests.md", "The run page"), "section")]
    headings = re.findall(r"<h2[^>]*>([^<{]+)", template)
    assert headings
    assert not [heading for heading in headings if not heading.startswith(tuple(listed))]
