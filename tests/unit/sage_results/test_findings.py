"""Results without records, as earlier releases stored them, still show each fault's verdict, effect and advice."""

from dataclasses import astuple, replace

from sage_cli.data import get_bundled_path
from sage_results.recording.findings import APPLICATION_NAME_METADATA_KEY, build_findings
from sage_results.recording.run import Run
from sage_results.recording.verdict import Outcome
from sage_results.report.page import render_report

FAILURE = "t.robot:9 frozen, 5 s: it stalled\n  3.00 s  asked\n  -> use rate=2 or working_dir=\nhit: actor <A>"
NO_START = "Parent suite setup failed:\nApplicationError: it did not start:\nKeyError: 1"


def page_of(message, tmp_path):
    stored = Run.read(get_bundled_path("tests/releases/91d74fc/results"))
    test = replace(
        stored.tests[0], name="Job Survives A Frozen Worker", outcome=Outcome.FAILED, message=message, figures=[]
    )
    return render_report(
        replace(stored, tests=[test, test], about={APPLICATION_NAME_METADATA_KEY: "<job>.py"}), [], tmp_path
    )


def test_advice_is_a_sentence_with_the_options_of_try():
    (found,) = build_findings([("A", Outcome.FAILED, f"{FAILURE}\n\nEvidence of every node: /a", ())])
    assert (found.effect, found.details, found.coverage) == ("It stalled.", (), ("Hit: actor <A>.",))
    assert found.advice == ("Use --rate 2 or --working-dir.",)


def test_the_findings_precede_everything_else(tmp_path):
    first = page_of(FAILURE, tmp_path).partition("<h2")[0]
    assert all(text in first for text in ("&lt;job&gt;.py: 2 failed", "It stalled.", "&lt;A&gt;", "<p>Use --rate 2"))


def test_an_application_that_never_started_is_reported_once(tmp_path):
    (found,) = build_findings([(name, Outcome.FAILED, NO_START, ()) for name in "AB"])
    assert (found.name, found.effect, found.details) == ("Without Faults", "It did not start:", ("KeyError: 1",))
    assert "Job Survives A Frozen Worker" not in page_of(NO_START, tmp_path).partition("</summary>")[0]


def test_each_promise_is_listed_with_its_state(tmp_path):
    message = (
        "lost 2 writes; it stalled\nbroken: lose no write: lost 2 writes\nheld: be right: 0 of <9> wrong\nlatency: 1"
    )
    (found,) = build_findings([("A", Outcome.FAILED, message, ())])
    assert [astuple(one) for one in found.promises] == [
        ("lose no write", "broken", "lost 2 writes"),
        ("be right", "held", "0 of <9> wrong"),
    ]
    assert "be right: 0 of &lt;9&gt; wrong" in page_of(message, tmp_path).partition("<h2")[0]
