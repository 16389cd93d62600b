"""Names and messages stay text in the Markdown summary, in comparisons and in GitHub's annotations."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from markdown_it import MarkdownIt
from robot import result

from sage_results.recording.verdict import Outcome
from sage_results.report.comparison import format_comparison_table
from sage_results.report.finished_test import FinishedTest
from sage_results.report.markdown import escape_markdown
from sage_results.report.summary import format_github_annotations, format_results_as_markdown
from sage_test.running.cli.sign_off import verdict as main
from tests.support.pages import Page

MARKUP = (
    "<img src=x> <b>bold</b>",
    "[link](page) ![picture](file)",
    "*args **kwargs __init__ _private_ ~~gone~~ `code`",
    r"a | b \| c \ d\*",
    "&lt; &#60; R&D",
    "# heading",
    "- item",
    "1. item",
    "> quote",
)
TABLE = {"table", "thead", "tbody", "tr", "th", "td"}


def rendered(markdown: str) -> Page:
    return Page(MarkdownIt("commonmark").enable(["table", "strikethrough"]).render(markdown))


def failed(name: str = "Shop", message: str = "no", place: str = "") -> FinishedTest:
    return FinishedTest(name, Outcome.FAILED, 1.0, message=message, place=place)


@pytest.mark.parametrize("text", MARKUP)
def test_the_summary_shows_suite_test_and_message_literally(text: str) -> None:
    page = rendered(format_results_as_markdown([replace(failed(text, text), documentation=text)], text))
    assert page.tags == {"h2", "p", *TABLE}
    assert page.text.startswith(f"{text}: failed")
    assert page.rows[1] == [text, "failed", "1", text, text]


@pytest.mark.parametrize("text", MARKUP)
def test_a_comparison_shows_run_test_and_message_literally(text: str) -> None:
    page = rendered(format_comparison_table({text: [failed(text, text)]}))
    assert page.tags == {"strong", "ul", "li", *TABLE}
    assert page.rows == [["test", text], [text, "failed"]]
    assert page.text.strip().endswith(f"{text}, {text}: {text}")


def test_a_title_is_one_line_without_colours() -> None:
    assert format_results_as_markdown([failed()], "\x1b[31mShop\x1b[0m\n# more").startswith("## Shop # more: failed\n")


def test_githubs_own_markup_is_escaped_and_ordinary_text_is_not() -> None:
    assert escape_markdown("$x$ http://head www.example") == r"\$x\$ http\://head www\.example"
    assert escape_markdown("max_retries=0 on worker-1: 1 != 2 (50 %)") == "max_retries=0 on worker-1: 1 != 2 (50 %)"


@pytest.mark.parametrize(
    ("test", "annotation"),
    [
        (failed(place="a,line=9::b%\n.robot:4"), "file=a%2Cline=9%3A%3Ab%25%0A.robot,line=4,title=Shop::no"),
        (failed(message="my suites/a,b.robot:7 frozen: no"), "file=my suites/a%2Cb.robot,line=7,title=Shop::no"),
        (failed(message="\x1b[31mno\x1b[0m\n::warning::b"), "title=Shop::no%0A::warning::b"),
    ],
)
def test_an_annotation_escapes_every_property(test: FinishedTest, annotation: str) -> None:
    assert list(format_github_annotations([test])) == [f"::error {annotation}"]


def test_the_printed_verdict_has_no_workflow_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("GITHUB_ACTIONS", raising=False)
    suite = result.TestSuite(name="Shop")
    suite.tests.create(name="One\n::warning::two", status="FAIL", message="it printed ##[group]three")
    result.Result(suite=suite).save(tmp_path / "output.xml")
    printed = CliRunner().invoke(main, [str(tmp_path / "output.xml")]).output
    assert printed.splitlines()[1:] == ["  failed: Shop.One ::warning::two: it printed ## [group]three"]
