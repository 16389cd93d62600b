"""The evidence page starts with the failure, links back, filters by level and hides our own health polls."""

from __future__ import annotations

import subprocess
import time
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from sage_cluster.on_node.ray_api.http_get import USER_AGENT
from sage_harness.observers.evidence import collect
from sage_harness.observers.ray_watch import NODES_API_PATH
from sage_lab import Lab
from sage_results.recording.output import ApplicationOutput
from sage_results.recording.verdict import Outcome
from sage_results.report import baseline, failures, page
from sage_results.report.levels import LogLevel, detect_log_level, pair_lines_with_levels
from sage_results.report.moments import read_evidence_log_messages
from tests.support.browser import chromium, opened
from tests.support.pages import Page
from tests.support.recorded_runs import TRACEBACK, a_test, run_of

BEGAN = datetime(2026, 11, 22, 23, 42, 50, tzinfo=UTC)
ACCESS = "2026-11-22 23:42:51,000\tINFO web_log.py:229 -- 198.18.0.1 [22/Nov/2026:23:42:51 +0000]"
OBSERVER = f"{ACCESS} 'GET {NODES_API_PATH} HTTP/1.1' 200 349 bytes 5657 us '-' 'Python-urllib/3.11'"
MANAGER = f'{ACCESS} "GET /api/local_raylet_healthz HTTP/1.0" 200 165 "-" "{USER_AGENT}"'
LOGS = f"""=== 2026-11-22 23:42:50 the test began
=== 2026-11-22 23:50:00 s/logs/dashboard.log
{OBSERVER}
{MANAGER}
=== 2026-11-22 23:50:00 s/logs/raylet.out
[2026-11-22 23:42:52,000 I 875 875] (raylet) started
[2026-11-22 23:42:53,000 W 875 875] (raylet) slow
[2026-11-22 23:42:57,600 E 875 875] (raylet) \x1b[31mgone
"""
FAILED = replace(
    a_test(Outcome.FAILED, "商店 #1"),
    message="the shop stalled",
    step="shop.robot:7 Service Should Survive",
    outputs=(ApplicationOutput.from_text("job report.py", "<b>last</b> words", 150),),
)


@pytest.fixture
def evidence(tmp_path: Path) -> Path:
    """The evidence page of a second attempt, below the page of the whole run."""
    results = tmp_path / "attempt-2"
    directory = results / failures.get_evidence_path(FAILED.full_name)
    (directory / "head").mkdir(parents=True)
    (directory / "head" / failures.RAY_LOGS_FILE_NAME).write_text(LOGS)
    (directory / "faults.jsonl").write_text('{"time": "2026-11-22T23:42:55+00:00", "event": "inject"}\n')
    run_page = baseline.get_run_directory(results) / page.REPORT_FILE_NAME
    messages = read_evidence_log_messages(directory, BEGAN, {})
    failures.write_evidence_page(
        directory, FAILED.full_name, messages, failed_test=FAILED, test_start_time=BEGAN, report_path=run_page
    )
    page.save_run_and_write_report(run_of(a_test(), replace(FAILED, home=results.name)), tmp_path)
    return directory / failures.EVIDENCE_PAGE_NAME


def test_the_page_starts_with_the_failure_and_counts_from_the_start_of_the_test(evidence: Path) -> None:
    text = Page(evidence.read_text(encoding="utf-8")).text
    parts = (FAILED.message, FAILED.step, "<b>last</b> words", "First error", "7.6 s  23:42:57.600  head raylet.out")
    assert sorted(parts, key=text.index) == list(parts)
    assert "\x1b" not in text


@pytest.mark.slow
def test_a_reader_filters_by_level_shows_the_polls_and_goes_back_to_the_card(evidence: Path) -> None:
    with chromium() as browser, opened(browser, evidence.as_uri(), "wide", dark=False) as (tab, _):

        def last_words(part: str = "moments") -> list[str]:
            return [line.split()[-1] for line in tab.locator(f"#{part} .line:visible").all_inner_texts()]

        assert last_words() == ["started", "slow", "inject", "gone"]
        assert not tab.locator("summary", has_text="dashboard.log").is_visible()
        tab.get_by_label("Show health polls").check()
        assert last_words()[:2] == ["'Python-urllib/3.11'", f'"{USER_AGENT}"']
        tab.get_by_label("Level").select_option(label="Warnings and errors")
        assert last_words() == ["slow", "inject", "gone"]
        tab.get_by_label("Level").select_option(label="Errors")
        tab.locator("summary", has_text="raylet.out").click()
        assert (last_words(), last_words("head")) == (["inject", "gone"], ["gone"])
        tab.get_by_label("Search all messages").fill("gone")
        assert last_words() == ["gone"]
        tab.get_by_role("link", name="Back to the run").click()
        assert FAILED.message in tab.locator(":target + .card").inner_text()
        tab.get_by_role("link", name="Evidence").click()
        tab.wait_for_url(evidence.as_uri())


@pytest.mark.parametrize(
    ("message", "level"),
    [
        (OBSERVER, LogLevel.HEALTH_POLL),
        (MANAGER, LogLevel.HEALTH_POLL),
        (MANAGER.replace(" 200 ", " 503 "), LogLevel.INFO),
        (OBSERVER.replace(NODES_API_PATH, "/api/jobs/"), LogLevel.INFO),
        ("WARNING agent.py:1 -- slow", LogLevel.WARNING),
        (f"INFO agent.py:1 -- it ended\n{TRACEBACK}", LogLevel.ERROR),
        ("result  operation: start cluster  success: False", LogLevel.ERROR),
    ],
)
def test_the_level_of_a_message(message: str, level: LogLevel) -> None:
    """A poll that failed, and a request of the application's, are not hidden."""
    assert detect_log_level(message) is level


def test_a_traceback_is_an_error_down_to_its_exception() -> None:
    *traceback, after = (level for _, level in pair_lines_with_levels([*TRACEBACK.splitlines(), "going on"]))
    assert (set(traceback), after) == ({LogLevel.ERROR}, LogLevel.INFO)


def test_a_line_without_a_time_does_not_join_a_message_of_another_log(tmp_path: Path) -> None:
    (tmp_path / "head").mkdir()
    (tmp_path / "head" / failures.RAY_LOGS_FILE_NAME).write_text(
        "=== s/logs/log_monitor.log\n2026-11-22 23:42:52,000 INFO tracking\n=== s/logs/monitor.log\nERROR other\n"
    )
    assert [one.text for one in read_evidence_log_messages(tmp_path, BEGAN, {})] == ["INFO tracking"]


def test_polls_do_not_displace_the_other_lines_of_a_log(tmp_path: Path) -> None:
    logs = tmp_path / "ray" / "session_2026" / "logs"
    logs.mkdir(parents=True)
    others = [f"line {number}" for number in range(300)]
    (logs / "dashboard.log").write_text("\n".join([*others, *[OBSERVER, MANAGER] * 500, "half a line"]))

    def run(node: str, argv: list[str], user: str, timeout: float) -> subprocess.CompletedProcess[str]:
        here = [word.replace("/tmp/ray", str(tmp_path / "ray")) for word in argv]
        return subprocess.run(here, capture_output=True, text=True, timeout=timeout, check=True)

    lab = cast(
        "Lab",
        SimpleNamespace(
            nodes=[SimpleNamespace(name="head")],
            node=lambda _: SimpleNamespace(own_ray_directories=None),
            run=run,
            provider="uml",
            config_path=tmp_path / "config.yaml",
        ),
    )
    collect(lab, tmp_path, time.monotonic() - 60, [failures.RAY_LOGS_FILE_NAME])
    collected = (tmp_path / "head" / failures.RAY_LOGS_FILE_NAME).read_text().splitlines()[3:]
    assert collected == [*others[-199:], *[OBSERVER, MANAGER] * 10, "half a line"]
