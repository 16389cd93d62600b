"""A test passes only if all that it asked for ran, unless the suite declares the gap, and no failure stays unread."""

import pytest

from sage_results.recording.metadata import read_not_checked, read_rows_not_run
from sage_results.recording.verdict import Outcome, determine_test_outcome
from sage_results.report.outputs import read_robot_output
from tests.support.robot_runs import run_module

pytestmark = pytest.mark.slow

MANAGERS = """
import time
from unittest.mock import MagicMock, patch
from robot.libraries.BuiltIn import BuiltIn
from sage_cluster import OperationResult
from sage_lab import Capability
from sage_harness.steps.operations import store_result

def play_a_small_lab():
    library = BuiltIn().get_library_instance("SageLibrary")
    context = library.context
    context._cluster = MagicMock()
    context.cluster.workers.start_workers.return_value = OperationResult("start workers", error="no head runs")
    context.cluster.workers.stop_workers.return_value = OperationResult("stop workers")
    lab = MagicMock(nodes=[], unsupported_reason=lambda needed: "" if needed is Capability.POWER else "it is small")
    lab.config_path = BuiltIn().get_variable_value("${OUTPUT DIR}") + "/missing.yaml"
    type(context).lab, type(context).machines = lab, []
    type(context).uses_external_commands = True

    def inject(context, kind, *_):
        if kind == "reboot":  # a keyword that runs an operation beside its own work
            store_result(context, OperationResult("restart", error="worker-1 is gone"))
        return MagicMock(kind=kind, injected_at={"head": time.monotonic()}, record=MagicMock(lease=300.0))

    patch("sage_harness.steps.faults.inject_on_nodes", inject).start()
    patch("sage_harness.vocabulary.target.Target.nodes", lambda *_: ["head"]).start()
"""
PANIC, RESET, CUT = (f"Inject Fault    {fault}    head" for fault in ("kernel panic", "reset", "power cut"))
TABLE = f"[Template]    Run Keyword; {CUT}; "
CHECK = "Should Be True    1"
PASSED, FAILED, SKIPPED, INCONCLUSIVE = Outcome.PASSED, Outcome.FAILED, Outcome.SKIPPED, Outcome.INCONCLUSIVE
UNREAD = "'start workers' failed (plain.robot:"
PARALLEL = "Workers Should Have Started In Parallel"
BACKGROUND = "Start Background Operation    start; "
ENDED = "Wait Until Keyword Succeeds    1 min    0.1 s    Background Operations Should Have Exited"
KILL = "Kill Background Operations"
KNOWN_BUG = "[Tags]    robot:skip-on-failure; "
CASES = {
    "Undeclared": (PANIC, INCONCLUSIVE, "=uml or vagrant; to accept the gap, give the test the tag 'may-skip:kernel-p"),
    "By Fault": (f"[Tags]    May-Skip:Kernel Panic; {PANIC}", SKIPPED, "cannot do 'kernel panic'"),
    "By Capability": (f"[Tags]    may-skip:own-kernel; {PANIC}", SKIPPED, ""),
    "Every Gap": (f"[Tags]    may-skip; {PANIC}", SKIPPED, ""),
    "Another Gap": (f"[Tags]    may-skip:reset; {PANIC}", INCONCLUSIVE, ""),
    "Caught": (f"Run Keyword And Expect Error    *    {PANIC}", INCONCLUSIVE, "kernel panic"),
    "Failure Before A Gap": (f"[Tags]    may-skip; Fail    seen; [Teardown]    {PANIC}", FAILED, "seen"),
    "Written": ("Skip    later", SKIPPED, "later"),
    "Written With A Slip": ("Skip    later; Should Be True    1    == 2", SKIPPED, "later"),
    "Written Condition": ("Skip Unless The Lab Has Enough Workers    1", SKIPPED, "no worker-1"),
    "Known Bug": (f"{KNOWN_BUG}Fail    seen", SKIPPED, "seen"),
    "Known Bug With A Gap": (KNOWN_BUG + PANIC, INCONCLUSIVE, "cannot do 'kernel panic'"),
    "Known Bug On A Broken Lab": (f"{KNOWN_BUG}Fail    InfraError: no disk", Outcome.INFRA, "no disk"),
    "Known Bug In A Broken Setup": (f"{KNOWN_BUG}[Setup]    Fail    InfraError: gone; {CHECK}", Outcome.INFRA, "gone"),
    "Known Bug With A Typo": (f"{KNOWN_BUG}Strat Workers", FAILED, "No keyword with name"),
    "Lost Row": (TABLE + PANIC, INCONCLUSIVE, "kernel panic, head: InconclusiveError"),
    "Declared Row": (f"[Tags]    may-skip:reset; {TABLE}{RESET}; Skip    later", PASSED, ""),
    "Row And Failure": (f"{TABLE}{PANIC}; Fail    seen", FAILED, "seen"),
    "Cut Short": (f"[Timeout]    1 s; {TABLE}Sleep    1 min; {CHECK}", FAILED, "timeout"),
    "Missed Check": (PARALLEL, INCONCLUSIVE, "not checked: parallel starts"),
    "Declared Check": (f"[Tags]    may-skip:managers; {PARALLEL}", PASSED, ""),
    "Failure After A Missed Check": (f"{PARALLEL}; Fail    seen", FAILED, "seen"),
    "Unread": (f"Start Workers; {CHECK}", FAILED, UNREAD),
    "Overwritten": ("Start Workers; Stop Workers; The Operation Should Succeed", FAILED, "no head runs"),
    "Unread Before A Skip": (f"[Tags]    may-skip; Start Workers; {PANIC}", FAILED, UNREAD),
    "In A Setup": (f"[Setup]    Start Workers; {CHECK}", FAILED, UNREAD),
    "In A Teardown": (f"{CHECK}; [Teardown]    Start Workers", FAILED, UNREAD),
    "Teardown After A Skip": ("Skip; [Teardown]    Start Workers", SKIPPED, ""),
    "During A Fault": (f"Inject Fault    reboot    head; {CHECK}", FAILED, "worker-1 is gone"),
    "Read After A Fault": ("Inject Fault    reboot    head; The Operation Should Fail", PASSED, ""),
    "Read": ("Start Workers; The Operation Should Fail", PASSED, ""),
    "Assigned": (f"${{result}}=    Start Workers; {CHECK}", PASSED, ""),
    "Assigned Indirectly": (f"${{result}}=    Run Keyword    Start Workers; {CHECK}", PASSED, ""),
    "Only Its Status": ("${ok}=    Run Keyword And Return Status    Start Workers", FAILED, UNREAD),
    "Succeeded": (f"Stop Workers; {CHECK}", PASSED, ""),
    "Background": (
        BACKGROUND * 2 + "Background Operation Should End; The Operation Should Fail; " + ENDED,
        FAILED,
        "in the background",
    ),
    "Background Read": (
        BACKGROUND * 2 + "Background Operation Should End; The Operation Should Fail; " * 2 + CHECK,
        PASSED,
        "",
    ),
    "Background Cut Off": (f"{BACKGROUND}{CHECK}; [Teardown]    {KILL}", INCONCLUSIVE, "'start' still ran"),
    "Background Left": (BACKGROUND + CHECK, INCONCLUSIVE, "'start' still ran"),
    "Background Killed": (f"{BACKGROUND}{KILL}; {CHECK}", PASSED, ""),
    "Background Quoted": (f"{BACKGROUND}{ENDED}; Background Operation Should Print    missing.yaml", PASSED, ""),
}
EXITED = """
def background_operations_should_have_exited():
    finders = BuiltIn().get_library_instance("SageLibrary").context.background_failures
    assert all(find.__self__.process.poll() is not None for find in finders)
"""
SETUP_CASES = {
    "gap": (PANIC, "", INCONCLUSIVE),
    "declared": (PANIC, "may-skip:kernel-panic", SKIPPED),
    "missed": (PARALLEL, "", INCONCLUSIVE),
    "unread": ("Start Workers", "", FAILED),
    "read": ("Start Workers    AND    The Operation Should Fail", "", PASSED),
}


def write_suite(path, bodies, setup="No Operation", tag=""):
    lines = ["*** Settings ***", "Library    SageLibrary", "Library    managers.py", f"Test Tags    {tag}"]
    lines += [f"Suite Setup    Run Keywords    Play A Small Lab    AND    {setup}", "*** Test Cases ***"]
    for name, body in bodies.items():
        lines += [name, *(f"    {step}" for step in body.split("; "))]
    path.write_text("\n".join(lines), encoding="utf-8")


@pytest.fixture(scope="module")
def tests(tmp_path_factory):
    directory = tmp_path_factory.mktemp("gaps")
    (directory / "managers.py").write_text(MANAGERS + EXITED)
    write_suite(directory / "plain.robot", {name: body for name, (body, _, _) in CASES.items()})
    for name, (setup, tag, _) in SETUP_CASES.items():
        write_suite(directory / f"{name}.robot", {name: CHECK}, setup, tag)
    done = run_module("robot", ".", cwd=directory)
    assert "[ ERROR ]" not in done.stderr
    return {test.name: test for test in read_robot_output(directory / "output.xml").suite.all_tests}


@pytest.mark.parametrize("name", CASES)
def test_the_outcome_of_a_test(tests, name):
    test, (_, outcome, text) = tests[name], CASES[name]
    assert (determine_test_outcome(test.status, test.message), text in test.message) == (outcome, True), test.message


@pytest.mark.parametrize("name", SETUP_CASES)
def test_the_outcome_after_a_suite_setup(tests, name):
    assert determine_test_outcome(tests[name].status, tests[name].message) is SETUP_CASES[name][2], tests[name].message


def test_every_row_that_was_not_run_is_recorded(tests):
    rows = {name: [row.partition(" ")[2] for row in read_rows_not_run(test)] for name, test in tests.items()}
    assert {name: found for name, found in rows.items() if found} == {
        "Declared Row": ["Inject Fault, reset, head: this lab cannot do 'reset': it is small", "Skip, later: later"],
        "Cut Short": ["Should Be True, 1: an earlier row ended the test"],
    }


def test_a_declared_check_is_listed_as_not_checked(tests):
    assert ["parallel starts" in reason for reason in read_not_checked(tests["Declared Check"])] == [True]


def test_a_step_that_a_template_leaves_out_is_no_row(tmp_path):
    lines = ["*** Settings ***", "Library    SageLibrary", "*** Test Cases ***", "Table", "    [Template]    Leave"]
    lines += ["    1", "    2", "*** Keywords ***", "Leave", "    [Arguments]    ${row}", "    RETURN", "    Fail"]
    (tmp_path / "table.robot").write_text("\n".join(lines), encoding="utf-8")
    run_module("robot", ".", cwd=tmp_path)
    (test,) = read_robot_output(tmp_path / "output.xml").suite.all_tests
    assert (test.status, list(read_rows_not_run(test))) == ("PASS", [])
