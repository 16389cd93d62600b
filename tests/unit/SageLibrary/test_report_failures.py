"""What the page says first when something went wrong, what differs from the last green run, and the short summaries."""

from __future__ import annotations

import json
import re
import sys
import time
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
from click.testing import CliRunner
from robot import run as robot

from sage_harness.observers.evidence import collect
from sage_lab import Lab
from sage_results.recording.invocation import Invocation, mask_secret
from sage_results.recording.run import RecordedTest
from sage_results.recording.verdict import Outcome
from sage_results.report import baseline, failures, green
from sage_results.report.moments import LogMessage, read_evidence_log_messages
from sage_results.report.page import render_report
from sage_test.running.cli.sign_off import verdict as main
from tests.support.pages import Page
from tests.support.recorded_runs import NOWHERE, a_test, recording, run_of

LOGS = """=== session_1/logs/raylet.out
[2026-11-22 23:42:50,370 I 875 875] (raylet) all is well
[2026-11-22 23:42:51,370 E 875 875] (raylet) no agent <came> up
[2026-11-22 23:42:52,370 E 875 875] (raylet) a later one
"""


@pytest.fixture(autouse=True)
def no_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pytest's own command line may have a ``-v`` as well."""
    monkeypatch.setattr(sys, "argv", ["robot"])


def failed(
    message: str = "InfraError: no\n\nEvidence of every node: /somewhere", name: str = "It's Bad"
) -> RecordedTest:
    test = RecordedTest.from_recording(name, "Robot.Failure", Outcome.INFRA, message, recording())
    return replace(test, source="robot/my failure.robot")


def test_each_failure_has_its_reason_first_errors_evidence_and_command(tmp_path: Path) -> None:
    directory = tmp_path / failures.get_evidence_path("Robot.Failure.It's Bad") / "worker-1"
    directory.mkdir(parents=True)
    (directory / failures.RAY_LOGS_FILE_NAME).write_text(LOGS)
    html = render_report(run_of(a_test(), failed()), [], tmp_path)
    read = Page(html)
    first = "raylet.out: [2026-11-22 23:42:51,370 E 875 875] (raylet) no agent <came> up"
    assert ["worker-1", first] in read.rows
    assert "evidence/Robot_Failure_It_s_Bad/index.html" in read.links
    assert "#test-1" in read.links
    assert "robot --test 'It'\"'\"'s Bad' 'robot/my failure.robot'" in read.text
    assert "/somewhere" not in read.text
    assert html.index("What went wrong") < html.index(">Faults</h2>")


def test_the_first_error_is_none_from_before_the_test(tmp_path: Path) -> None:
    """An old line, old lines without a time in an old log, and one in a new log below an old line."""
    (tmp_path / "worker-1").mkdir()
    (tmp_path / "worker-1" / failures.RAY_LOGS_FILE_NAME).write_text("""=== 2026-11-22 23:42:51 the test began
=== 2026-11-22 23:50:00 session_1/logs/raylet.out
[2026-11-22 23:42:50,999 E 875 875] (raylet) of the test before
Traceback of the test before
=== 2026-11-22 23:40:00 session_1/logs/monitor.err
Traceback (most recent call last):
=== 2026-11-22 23:50:00 session_1/logs/worker.err
Traceback of this test
""")
    assert failures.find_first_error_per_node(tmp_path) == {"worker-1": "worker.err: Traceback of this test"}


@pytest.mark.parametrize("field", ['"timestamp":{}', '"timestamp": "{}.25"'])
def test_an_event_from_before_the_test_is_not_its_first_error(tmp_path: Path, field: str) -> None:
    """Ray's event logs give Unix times, which do not depend on the node's time zone as the header lines do."""
    (tmp_path / "worker-1").mkdir()
    (tmp_path / "worker-1" / failures.RAY_LOGS_FILE_NAME).write_text(f"""=== 2026-11-23 07:42:51 the test began
=== Unix time 1795390971
=== 2026-11-23 07:50:00 session_1/logs/events/event_RAYLET.log
{{"label":"Out of Disk","severity":"ERROR",{field.format(1795390970)}}}
{{"event_id":"37ae","message":"1 worker was killed.\\nMemory: 98%","severity":"ERROR",{field.format(1795390971)}}}
""")
    assert failures.find_first_error_per_node(tmp_path) == {
        "worker-1": "event_RAYLET.log: 1 worker was killed. Memory: 98%"
    }


def test_a_timestamp_in_the_data_of_a_program_hides_nothing(tmp_path: Path) -> None:
    record = '{"order": 7, "timestamp": 1500000000}'
    (tmp_path / "logs").write_text(f"""=== 2026-11-22 23:42:51 the test began
=== Unix time 1795390971
=== 2026-11-22 23:50:00 session_1/logs/worker-1.out
{record}
""")
    assert list(failures.read_logs_since_test_start(tmp_path / "logs")) == [("worker-1.out", record)]


def test_the_evidence_is_one_page_of_what_was_said_since_the_test_began(tmp_path: Path) -> None:
    (tmp_path / "worker-1").mkdir()
    (tmp_path / "worker-1" / failures.RAY_LOGS_FILE_NAME).write_text("""=== 2026-11-22 23:42:51 the test began
=== 2026-11-22 23:50:00 session_1/logs/raylet.out
[2026-11-22 23:42:50,999 E 875 875] of the test before
[2026-11-22 23:42:52,000 I 875 875] [state-dump] a thousand lines of these
[2026-11-22 23:42:52,000 E 875 875] of <this> test
""")
    (tmp_path / "status.json").write_text("{}")
    failures.write_evidence_page(tmp_path, "It's Bad")
    text = Page((tmp_path / "index.html").read_text()).text
    assert "of <this> test" in text
    assert "raylet.out 1 line, 1 with errors" in text
    assert text.index("Cluster\nstatus") < text.index("worker-1\nraylet.out")
    assert not [words for words in ("of the test before", "a thousand lines") if words in text]


def test_without_a_failure_nothing_went_wrong(tmp_path: Path) -> None:
    assert "What went wrong" not in render_report(run_of(a_test(), a_test(Outcome.SKIPPED, "Two")), [], tmp_path)


def test_a_failure_without_evidence_has_no_link_to_it(tmp_path: Path) -> None:
    assert "evidence/" not in Page(render_report(run_of(failed("InfraError: no")), [], tmp_path)).links


def test_only_a_run_that_passed_is_remembered_as_green(tmp_path: Path) -> None:
    green.save_run_if_all_passed(run_of(a_test(), failed()), tmp_path)
    assert green.load_last_passing_run(tmp_path, "Robot") is None
    green.save_run_if_all_passed(run_of(a_test()), tmp_path)
    assert green.load_last_passing_run(tmp_path, "Robot") == {
        "time": "2026-01-01T00:00:00+00:00",
        "commit": "",
        "ray": "2.60.1",  # of the run, whichever Ray is installed
        "seconds": {"Robot.Failure: One": 100.0},
    }
    assert green.load_last_passing_run(tmp_path, "Other") is None


def test_a_broken_memory_is_none(tmp_path: Path) -> None:
    (tmp_path / green.LAST_PASSING_RUN_FILE_NAME).write_text("{")
    assert green.load_last_passing_run(tmp_path, "Robot") is None


def test_what_differs_from_the_last_green_run_is_reported() -> None:
    many = run_of(*[a_test(name=str(number)) for number in range(10)])
    assert green.describe_run_differences(many, {"time": "then", "seconds": {}}) == [
        f"new: {', '.join(f'Failure: {number}' for number in range(8))} and 2 more"
    ]
    took = {"It's Bad": 90.0, "Slow": 50.0, "Same": 99.0, "Gone": 1.0}
    before = {"time": "then", "seconds": {f"Robot.Failure: {name}": seconds for name, seconds in took.items()}}
    run = run_of(failed(), a_test(name="Slow"), a_test(name="Same"), a_test(name="Fresh"))
    assert green.describe_run_differences(run, before) == [
        "Failure: It's Bad: passed then, infra now",
        "new: Failure: Fresh",
        "not run now: Failure: Gone",
        "Failure: Slow: took 100 s, 50 s then",
    ]
    assert "Since the last green run, then" in render_report(run, [], NOWHERE, before)
    same = {"time": "then", "seconds": {"Robot.Failure: One": 99.0}}
    assert "Since the last green run" not in render_report(run_of(a_test()), [], NOWHERE, same)
    assert "Since the last green run" not in render_report(run, [], NOWHERE)


SUITE = """*** Test Cases ***
Good
    No Operation
Bad
    Fail    a | pipe
Table
    [Template]    Should Be Equal
    1    2
    2    3
Late
    [Tags]    flaky
    No Operation
"""


@pytest.fixture
def output(tmp_path: Path) -> Path:
    (tmp_path / "mixed.robot").write_text(SUITE)
    robot(str(tmp_path / "mixed.robot"), outputdir=str(tmp_path), log=None, report=None, console="none")
    return tmp_path / "output.xml"


def test_summaries_for_job_pages_and_programs(output: Path, tmp_path: Path) -> None:
    markdown, data = tmp_path / "summary.md", tmp_path / "summary.json"
    ended = CliRunner().invoke(main, [str(output), "--markdown", str(markdown), "--json", str(data)])
    assert ended.exit_code == 1
    assert "  flaky: Mixed.Late: it passed at a later attempt" in ended.output
    text = markdown.read_text().splitlines()
    assert text[0] == "## Mixed: failed"
    assert (
        text[2]
        == "The cluster, its managers or the application did not behave as required. 1 passed, 1 flaky, 2 failed."
    )
    assert text[-3:] == [
        "| Mixed.Bad | failed | 0 | a \\| pipe |  |",
        "| Mixed.Table | failed | 0 | 1 != 2 (and 1 more) |  |",
        "| Mixed.Late | flaky | 0 | passed at a later attempt |  |",
    ]
    content = json.loads(data.read_text())
    assert (content["verdict"], content["status"]) == ("failed", 1)
    assert content["counts"] == {"passed": 1, "flaky": 1, "failed": 2}
    assert [(test["name"], test["flaky"]) for test in content["tests"]] == [
        ("Mixed.Good", False),
        ("Mixed.Bad", False),
        ("Mixed.Table", False),
        ("Mixed.Late", True),
    ]


def test_the_document_names_every_key_of_the_summary_for_programs(output: Path, tmp_path: Path) -> None:
    data = tmp_path / "summary.json"
    CliRunner().invoke(main, [str(output), "--json", str(data)])
    content = json.loads(data.read_text())
    page = (Path(__file__).parents[3] / "docs" / "commands.md").read_text(encoding="utf-8")
    assert not [key for key in (*content, *content["tests"][0]) if f"| `{key}` |" not in page]


def test_tests_of_one_name_in_two_suites_are_distinguished(tmp_path: Path) -> None:
    twin = replace(a_test(), suite="Robot.Recovery")
    green.save_run_if_all_passed(run_of(a_test(), twin), tmp_path)
    before = green.load_last_passing_run(tmp_path, "Robot")
    assert before
    assert green.describe_run_differences(run_of(a_test(), replace(twin, outcome=Outcome.FAILED)), before) == [
        "Recovery: One: passed then, failed now"
    ]


def test_the_command_names_the_kind_of_lab(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in failures.RERUN_ENVIRONMENT_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    assert failures.build_rerun_command(failed(name="One")) == "robot --test One 'robot/my failure.robot'"
    monkeypatch.setenv("SAGE_LAB_PROVIDER", "vagrant")
    monkeypatch.setenv("SAGE_BOX", "my box")
    shown = "SAGE_LAB_PROVIDER=vagrant SAGE_BOX='my box' robot --test One 'robot/my failure.robot'"
    assert failures.build_rerun_command(failed(name="One")) == shown


def test_the_command_has_the_variables_of_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in failures.RERUN_ENVIRONMENT_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    options = tuple(("--variable", mask_secret(value)) for value in ("COUNT:3", "TOKEN:abc", "PIN: Secret:abc"))
    shown = "--variable COUNT:3 --variable TOKEN:... --variable 'PIN: Secret:...' --test One 'robot/my failure.robot'"
    assert failures.build_rerun_command(replace(failed(name="One"), invocation=Invocation(options))) == f"robot {shown}"


@pytest.mark.parametrize(
    ("fields", "command"),
    [
        (
            {"name": "Processes: raylet killed", "row": "raylet killed"},
            "sage-test run --test 'Processes: raylet killed'",
        ),
        ({"name": "One #3", "repetition": 3}, "robot --test One"),
        ({"name": "Issue #4711"}, "robot --test 'Issue #4711'"),
    ],
)
def test_the_command_knows_tests_that_were_made_of_others(monkeypatch, fields, command):
    for setting in failures.RERUN_ENVIRONMENT_VARIABLES:
        monkeypatch.delenv(setting, raising=False)
    assert failures.build_rerun_command(replace(failed(), **fields)) == f"{command} 'robot/my failure.robot'"


def test_the_evidence_says_when_the_test_began_by_the_nodes_own_clock(tmp_path: Path) -> None:
    def run(node: str, argv: list[str], user: str, timeout: float) -> SimpleNamespace:
        return SimpleNamespace(stdout=argv[2], stderr="")

    lab = cast(
        "Lab",
        SimpleNamespace(
            nodes=[SimpleNamespace(name="worker-1")],
            node=lambda _: SimpleNamespace(own_ray_directories=None),
            run=run,
            provider="uml",
            config_path=tmp_path / "config.yaml",
        ),
    )
    collect(lab, tmp_path, time.monotonic() - 60)
    asked = (tmp_path / "worker-1" / failures.RAY_LOGS_FILE_NAME).read_text()
    assert re.match(
        rf'date -d "6[12] seconds ago" "\+=== %F %T {failures.TEST_START_MARKER}%n=== Unix time %s"; ', asked
    )


def test_what_was_said_anywhere_stands_in_one_order_by_the_controllers_clock(tmp_path: Path) -> None:
    """The head's clock is the controller's; the worker's is an hour and four seconds ahead."""
    began = datetime(2026, 11, 22, 23, 42, 50, tzinfo=UTC)
    for node, begin, line in (
        ("head", "2026-11-22 23:42:50", "[2026-11-22 23:42:53,500 E 9 9] no answer from 198.18.1.11\nTraceback"),
        (
            "worker-1",
            "2026-11-23 00:42:54",
            "2026-11-23 00:42:55,000 a Event stats:\nfigures\n2026-11-23 00:42:56,250 INFO good bye",
        ),
    ):
        (tmp_path / node).mkdir()
        (tmp_path / node / failures.RAY_LOGS_FILE_NAME).write_text(
            f"=== {begin} the test began\n=== {begin} s/logs/a.out\n{line}\n"
        )
    events = [
        {"time": f"2026-11-22T23:42:{second}+00:00", "event": "inject", "kind": "gcs killed"} for second in (49, 53)
    ]
    (tmp_path / "faults.jsonl").write_text("cut off\n" + "".join(f"{json.dumps(event)}\n" for event in events))
    shown = read_evidence_log_messages(tmp_path, began, {"198.18.1.1": "controller", "198.18.1.11": "worker-1"})
    assert [(one.source, one.text.splitlines()[0]) for one in shown] == [
        ("worker-1 a.out", "INFO good bye"),
        ("faults", "inject  kind: gcs killed"),
        ("head a.out", "E 9 9] no answer from worker-1"),
    ]
    failures.write_evidence_page(tmp_path, "It's Bad", shown)
    text = Page((tmp_path / "index.html").read_text()).text
    assert text.index("23:42:52.250  worker-1 a.out") < text.index("23:42:53.000  faults") < text.index("Traceback")


def test_lines_that_were_not_there_when_the_test_last_passed_are_marked(tmp_path: Path) -> None:
    def told(*texts: str) -> list[LogMessage]:
        return [LogMessage(datetime(2026, 11, 22, tzinfo=UTC), "worker-1 raylet.out", text) for text in texts]

    green_run = told("node 4f3a21bc0d began in /tmp/ray/a b with 2 CPUs", "all is well")
    now = told("node 99ffee1234 began in /tmp/ray/a-b_c.d with 4 CPUs", "no room")
    assert baseline.mark_new_messages(tmp_path, "It's Bad", now) == now, "nothing is new where it never passed"
    baseline.save_baseline(tmp_path / "attempt-2", "It's Bad", green_run)
    compared = baseline.mark_new_messages(tmp_path / "pabot_results" / "0", "It's Bad", now)
    assert [one.new for one in compared] == [False, True]
    failures.write_evidence_page(tmp_path, "It's Bad", compared)
    said = Page((tmp_path / "index.html").read_text()).text
    assert "+ 00:00:00.000  worker-1 raylet.out  no room" in said
    assert said.count("worker-1 raylet.out") - said.count("+ 00:00:00.000") == 1
