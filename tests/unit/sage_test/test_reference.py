"""The reference of all words: current, complete, searchable, and the same on every machine."""

from __future__ import annotations

import json
import re
from importlib.metadata import EntryPoint
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from scripts.add_details import add_details

from sage_apps.judge.promise import CHECK_BY_PROMISE_PHRASE as PROMISES
from sage_cluster import NodeState
from sage_cluster.supervision.health import Health
from sage_harness.vocabulary.choices import format_enum_member, normalise_name
from sage_harness.vocabulary.target import WORDS as TARGETS
from sage_lab.cli import plugins
from sage_lab.cli.main import main
from sage_lab.faults import FaultKind
from sage_test.reference import search
from sage_test.reference.arguments import ARGUMENT_DESCRIPTIONS
from sage_test.reference.cli import _load_entries
from sage_test.reference.keywords import (
    BEGINNER_KEYWORDS,
    SELF_TEST_KEYWORD_GROUPS,
    Keyword,
    load_keyword_group_introductions,
    load_keywords,
    write_html_reference,
)
from sage_test.reference.markdown import render_markdown_page
from sage_test.reference.search import search_entries
from sage_test.reference.values import ReferenceEntry, list_argument_value_entries
from SageLibrary import SageLibrary
from SageLibrary.selftest.keywords.connection import SshProblem

ROOT = Path(__file__).parents[3]
PAGE = render_markdown_page()
WORDS = [
    *((one.name, one.summary) for one in load_keywords()),
    *((one.word, one.meaning) for one in list_argument_value_entries()),
]


def words(*arguments: str) -> Result:
    return CliRunner().invoke(main, ["vocabulary", *arguments])


def test_the_page_is_current() -> None:
    assert (ROOT / "docs/keywords.md").read_text(encoding="utf-8") == add_details("keywords.md", PAGE), (
        "run 'make docs'"
    )


def test_the_page_names_no_path_of_this_machine() -> None:
    assert not re.search(rf"{re.escape(str(ROOT))}\b", PAGE)
    assert "```\n```" not in PAGE


@pytest.mark.parametrize("keyword", load_keywords(), ids=lambda keyword: keyword.name)
def test_every_keyword_is_on_the_page_and_documented(keyword: Keyword) -> None:
    assert f"\n### {keyword.name}\n" in PAGE
    assert len(keyword.summary) > 10
    assert keyword.summary.endswith("."), keyword.summary
    assert re.search(r"\bfails?\b", keyword.doc.partition("\n| ")[0], re.IGNORECASE), "say when it fails"
    assert all(f"\n{'    '.join(cells)}\n" in PAGE for cells in keyword.examples)


def test_the_page_begins_with_twenty_keywords() -> None:
    first_section = PAGE.split("\n## ")[1]
    assert re.findall(r"^\| \[(.+?)\]", first_section, re.MULTILINE) == list(BEGINNER_KEYWORDS)
    assert len(set(BEGINNER_KEYWORDS) & {one.name for one in load_keywords()}) == len(BEGINNER_KEYWORDS) == 20


def test_the_page_ends_with_the_keywords_that_test_only_sage_cluster() -> None:
    last_section = PAGE.partition("\n## Testing sage-cluster itself\n")[2]
    assert tuple(re.findall(r"^## (.+)", last_section, re.MULTILINE)) == SELF_TEST_KEYWORD_GROUPS


def test_the_first_keywords_cover_the_suite_of_a_new_project() -> None:
    template = (ROOT / "libraries/sage_test/project/templates/faults.robot").read_text(encoding="utf-8")
    used = {one.name for one in load_keywords() if f"  {one.name}\n" in template}
    assert used
    assert used <= set(BEGINNER_KEYWORDS)


@pytest.mark.slow
def test_every_keyword_that_a_text_refers_to_exists() -> None:
    texts = [*(one.doc for one in load_keywords()), *load_keyword_group_introductions().values()]
    named = {name for text in texts for name in re.findall(r"`([^`]+)`", re.sub("``.+?``", "", text))}
    assert named <= {one.name for one in load_keywords()}


def test_no_two_headings_have_one_anchor() -> None:
    headings = [line.lstrip("# ").lower() for line in PAGE.splitlines() if line.startswith("#")]
    assert len(headings) == len(set(headings))


def test_a_default_is_the_one_that_a_suite_gets_on_any_machine() -> None:
    meanings = {one.word: one.meaning for one in list_argument_value_entries()}
    assert "(default: this machine's CPU count)" in meanings["cpu hog"]
    assert "(default: the cluster's GCS port)" in meanings["port taken"]
    assert "(default: 10.0)" in meanings["lossy"]


def test_every_link_of_the_page_has_its_heading() -> None:
    headings = {line.lstrip("# ") for line in PAGE.splitlines() if line.startswith("#")}
    for line in PAGE.splitlines():
        for part in line.split("](#")[:-1]:
            assert part.rsplit("[", 1)[1] in headings


def test_every_value_has_a_meaning() -> None:
    known = {normalise_name(one.word) for one in list_argument_value_entries()}
    expected = [format_enum_member(one) for kind in (FaultKind, NodeState, Health, SshProblem) for one in kind]
    assert {*expected, *TARGETS, *PROMISES} <= known
    assert all(one.meaning.endswith(".") for one in list_argument_value_entries())


@pytest.mark.slow
def test_every_argument_has_a_meaning_and_no_other_has() -> None:
    named = {argument.split("=")[0].lstrip("*") for one in load_keywords() for argument in one.arguments}
    assert named == set(ARGUMENT_DESCRIPTIONS), "say what it means in sage_test/reference/arguments.py"
    assert list(ARGUMENT_DESCRIPTIONS) == sorted(ARGUMENT_DESCRIPTIONS)


@pytest.mark.slow
def test_libdocs_own_page_has_all_keywords_and_no_path(tmp_path: Path) -> None:
    write_html_reference(tmp_path / "keywords.html")
    html = (tmp_path / "keywords.html").read_text(encoding="utf-8")
    assert all(f'"{one.name}"' in html for one in load_keywords())
    assert str(ROOT) not in html


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "best"),
    [
        ("node should be", "Node Should Be"),
        ("inject", "Inject Fault"),
        ("execute command", "Execute Command"),
        ("partiton halves", "halves"),
        ("raylet kiled", "raylet killed"),
        ("断电", "power cut"),
        ("启动集群", "Start The Cluster"),
        ("quarantned", "quarantined"),
    ],
)
def test_a_search_finds_the_word_first(query: str, best: str) -> None:
    found = json.loads(words("--json", *query.split()).stdout)
    assert found[0]["word"] == best


def test_the_list_has_every_word_and_is_not_cut_in_a_pipe() -> None:
    lines = [" ".join(line.split()) for line in words().stdout.splitlines()]
    text = "\n".join(lines)
    assert all(word in text for word, _ in WORDS)
    assert "keyword Node Should Be node state within=0 seconds Fails unless the node is in this state" in text


@pytest.mark.slow
def test_chinese_is_shown_when_it_is_requested() -> None:
    assert "断电" in words("--chinese", "power", "cut").stdout
    assert "断电" not in words("power", "cut").stdout


def test_nothing_found_says_so() -> None:
    done = words("zzzz")
    assert done.exit_code == 1
    assert "nothing matches 'zzzz'; 'sage-lab vocabulary' shows all" in done.output


def test_an_entry_point_that_an_upgrade_left_behind_stops_no_other_command(monkeypatch) -> None:
    stale = EntryPoint("words", "sage_test.reference.cli:words", plugins.ENTRY_POINT_GROUP)
    installed = plugins._find_plugin_commands() | {"words": stale}
    monkeypatch.setattr(plugins, "_find_plugin_commands", lambda: installed)
    shown = CliRunner().invoke(main, ["--help"])
    assert (shown.exit_code, "\n  vocabulary " in shown.stdout, "\n  words " in shown.stdout) == (0, True, False)
    assert "install sage-cluster-lab again" in CliRunner().invoke(main, ["words"]).output


def test_a_search_needs_one_word_that_is_known() -> None:
    cut = ReferenceEntry("fault", "power cut", "")
    assert search_entries("power", [cut]) == [cut]
    assert search_entries("pull the power please", [cut]) == [cut]
    assert search_entries("the banana", [cut]) == []


PHRASES = {
    "scale up": "Scale The Cluster",
    "disk space": "disk full",
    "ssh authentication": "key refused",
    "扩容": "Scale The Cluster",
    "模拟 SSH 认证失败": "key refused",
    "磁盘空间不足": "disk full",
    "主机宕机": "power cut",
    "内存使用率加压": "memory hog",
    "是否能识别节点宕机": "Fault Should Be Reported",
    "deploy cluster": "Deploy The Project",
    "Max out the CPU": "cpu hog",
    "status head running": "Node Should Be",
    "pressure on I/O devices": "disk slow",
}


def test_people_find_a_word_by_their_own() -> None:
    entries = _load_entries()
    found = {phrase: [entry.word for entry in search_entries(phrase, entries)[:3]] for phrase in PHRASES}
    assert {phrase: words for phrase, words in found.items() if PHRASES[phrase] not in words} == {}
    assert set(search._load_search_terms()) <= {entry.word for entry in entries}
    assert search_entries("cluster is running", entries)[0].word == "The Cluster Is Running"


@pytest.mark.parametrize("query", ["ssh", "config", "worker fails", "command"])
def test_the_managers_own_keywords_come_last_in_a_search(query) -> None:
    flags = [entry.is_self_test for entry in search_entries(query, _load_entries())]
    assert flags == sorted(flags)
    assert set(flags) == {False, True}


def test_a_self_test_keyword_is_found_first_by_its_name() -> None:
    assert search_entries("connecting should fail", _load_entries())[0].word == "Connecting Should Fail"


def test_the_self_test_groups_are_those_of_the_package_selftest() -> None:
    methods = {name.replace("_", " ").title(): method for name, method in SageLibrary().keywords.items()}
    in_package = {name for name, method in methods.items() if ".selftest." in type(method.__self__).__module__}
    assert in_package == {entry.word for entry in _load_entries() if entry.is_self_test} & set(methods)


def test_other_packages_add_commands_and_help_lists_them() -> None:
    listed = CliRunner().invoke(main, ["--help"]).stdout
    assert "\n  vocabulary " in listed
    assert "\n  up " in listed
