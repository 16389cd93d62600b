"""Mistakes in steps are refused or warned of without a lab, and steps that may be meant are left alone."""

import re

import pytest
import yaml
from robot.api import ExecutionResult

from sage_harness.vocabulary.cell import escape_robot_cell
from sage_harness.vocabulary.event import JOURNAL_EVENTS
from tests.support.robot_runs import ROOT, dry_run, run_robot_forked

pytestmark = pytest.mark.xdist_group("steps")
SHOP = "Serve Application | shop/serve.yaml"
ROW = "Service Should Survive | frozen | head | 1 s"
JOB = "Submit Job | {} | working_dir=sums"
HEADER = f"""Language: zh-CN
*** Settings ***
Resource    {ROOT}/resources/zh-CN/cluster.resource
*** Keywords ***
Freeze
    [Arguments]    ${{node}}
    Inject Fault    frozen    ${{node}}
Freeze If Named
    [Arguments]    ${{node}}
    IF    $node != 'nobody'    Freeze    ${{node}}
    Run Keyword If    $node != 'nobody'    Freeze    ${{node}}
    IF    $node == 'nobody'    RETURN
    Freeze    ${{node}}
*** Test Cases ***"""
CASES = {
    f"Bring The Lab Up With A Running Cluster; {SHOP}; {ROW} | lose no write": "FAIL no read_back=",
    "Bring The Lab Up With A Running Cluster | head.num_cpus=0 | worker.num_cpu=1": "FAIL worker.num_cpus",
    "搭建实验环境并运行集群 | head.num_cpus=two": "FAIL head.num_cpus has to be",
    "Configure | head.dashboard_port | 6379": "",
    "Freeze | wroker-1": "FAIL target: unknown target 'wroker-1'",
    "Freeze If Named | nobody": "",
    "VAR | ${node} | wroker-1; Node Should Be | ${node} | running": "FAIL unknown node 'wroker-1'",
    "FOR | ${node} | IN | head | wroker-1; Node Should Be | ${node} | running; END": "FAIL unknown node 'wroker-1'",
    "Wait Until Keyword Succeeds | 1 s | 1 s | Node Should Be | wroker-1 | running": "FAIL unknown node 'wroker-1'",
    "Node Should Be Clean": "FAIL no node is named",
    "The Whole Cluster Should Be Running | within=5 s; 每个节点都应在运行 | 限时=5 秒": "",
    f"{SHOP} | ask=GET /price?item=3 expect=42": "FAIL 'expect=' follows a single space",
    f"{SHOP} | ask=GET /search?q=a status=open": "WARN 'status=' follows a single space",
    f"{SHOP} | ask=GET /search?q=a status\\=open": "",
    JOB.format("python sums.py expect=total"): "FAIL 'expect=' follows a single space",
    JOB.format("python sums.py timeout=30"): "WARN 'timeout=' follows a single space",
    JOB.format("python sums.py 'a expect=b'"): "",
    JOB.format(escape_robot_cell("python sums.py timeout=3")): "",
    "部署服务 | shop/serve.yaml | 请求=GET /?item=3 应含=42": "FAIL '应含=' follows a single space",
    "部署服务 | shop/serve.yaml; 服务应经受住 | 冻结 | head | 1 秒 | lose no write": "FAIL no read_back=",
    "服务应经受住 | 冻结 | head | 1 秒": "FAIL there is no service",
    f"{SHOP}; {ROW} | p99 at most 500": "FAIL write '500 ms'",
    f"{SHOP}; {ROW} | answers within 200": "FAIL write '200 ms'",
    f"{SHOP}; {ROW} | p99 at most 500 ms": "",
    f"{SHOP}; 服务应经受住 | 冻结 | head | 1 秒 | p95不超过 500": "FAIL 500 毫秒",
    ROW: "FAIL there is no service",
    f"VAR | ${{name}} | Serve Application; Run Keyword | ${{name}} | shop/serve.yaml; {ROW}": "",
    f"{SHOP}; {ROW} | during=restart --roling": "FAIL --rolling",
    "Command Should Exit With | 1 | --wait 3 worker strat": "FAIL did you mean 'start'",
    "Command Should Exit With | 2 | stauts": "",
    "Run Keyword And Expect Error | * | Configure | no.such | 1": "",
    "Supervisor Should Log Event | work | job given up": "",
    "监督进程应记录 | work | job given up": "",
    "监督进程应记录 | head | job given up": "FAIL write 'work'",
    "Supervisor Should Log Event | head | repair faild": "FAIL did you mean 'repair failed'",
    "A Task Should Run On Nodes | @{NODSE}": "WARN did you mean 'NODES'",
    "Set Suite Variable | $LATER | 1; Log Many | ${later} | ${1} | ${SPACE * 2} | \\${text} | ${None}": "",
    "Inject Fault | head lost | one worker": "FAIL target the head",
    "Inject Fault | gcs killed | worker-1": "WARN only the head runs",
    "Command Should Exit With | 0 | head move worker-1; Inject Fault | gcs killed | worker-1": "",
    SHOP + " | headers=X-Key: {{env.UNSET_KEY}}": "WARN UNSET_KEY is not set",
    SHOP + " | requests=secret.csv": "WARN UNSET_KEY is not set",
    SHOP + " | requests=extra.csv": "WARN the column 'owner' is ignored",
    JOB.format("python sums.py") + " | environment=KEY={{env.UNSET_KEY}}": "WARN UNSET_KEY is not set",
}


def write_suite(directory, cases):
    """Write a test for each case, and return the line of its last step."""
    lines, last_lines = HEADER.splitlines(), {}
    for number, case in enumerate(cases):
        lines += [f"Case {number}", *(f"    {step.replace(' | ', '    ')}" for step in case.split("; "))]
        last_lines[case] = len(lines) - case.endswith("; END")
    (directory / "a.robot").write_text("\n".join(lines) + "\n", encoding="utf-8")
    return last_lines


@pytest.fixture(scope="module")
def findings(tmp_path_factory):
    directory = tmp_path_factory.mktemp("steps")
    (directory / "secret.csv").write_text("ask,headers\n/,X-Key: {{env.UNSET_KEY}}\n")
    (directory / "extra.csv").write_text("ask,owner\n/,Ann\n")
    lines = write_suite(directory, CASES)
    done = dry_run("a.robot", "--log", "none", "--report", "none", cwd=directory)
    assert "[ ERROR ]" not in done.stderr
    tests = ExecutionResult(str(directory / "out/output.xml")).suite.tests
    return {
        case: [f"FAIL {test.message}".replace(f"a.robot:{line}:", "HERE")] * test.failed
        + [f"WARN HERE {text}" for text in re.findall(rf"a.robot:{line}: (.*)", done.stderr)]
        for (case, line), test in zip(lines.items(), tests, strict=True)
    }


@pytest.mark.parametrize("case", CASES)
def test_a_step_gets_its_finding_at_its_line(findings, case):
    level, _, text = CASES[case].partition(" ")
    assert len(findings[case]) == bool(level), findings[case]
    assert all(one.startswith(f"{level} HERE") and text in one for one in findings[case]), findings[case]


def test_a_real_run_warns_before_its_first_step_and_refuses_a_lost_check(tmp_path):
    cases = [
        "Log | begun | WARN",
        f"{SHOP} | ask=GET /?a=3 expect=42",
        "监督进程应记录 | head | repaird",
        "Freez | head",
    ]
    lines = write_suite(tmp_path, [*cases, JOB.format("python sums.py timeout=30")])
    done = run_robot_forked("--log", "none", "--report", "none", "a.robot", cwd=tmp_path, SAGE_LAB_HOME=str(tmp_path))
    early_lines = re.findall(r"a.robot:(\d+)", done.stderr.partition("begun")[0])
    assert list(map(int, early_lines)) == list(lines.values())[1:], done.stderr
    tests = ExecutionResult(str(tmp_path / "output.xml")).suite.tests
    assert "follows a single space" in tests[1].message
    assert "unknown event" in tests[2].message
    assert "follows a single space" in str(tests[4].metadata)


def test_the_known_events_are_those_of_the_journal():
    described = yaml.safe_load((ROOT / "docs/state.yaml").read_text(encoding="utf-8"))["events"]
    assert set(JOURNAL_EVENTS) == {name.strip() for names in described for name in names.split(",")}


@pytest.mark.slow
def test_a_real_run_warns_of_nothing_in_the_shipped_suites(tmp_path):
    suites = [str(ROOT / name) for name in ("robot", "resources", "tests/images")]
    options = ["--settag", "robot:skip", "--output", "none", "--log", "none", "--report", "none"]  # no setup runs
    done = run_robot_forked(*options, *suites, cwd=tmp_path, SAGE_LAB_HOME=str(tmp_path))
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
