"""Every public keyword has an example, in English and in Chinese, that passes a dry run."""

from __future__ import annotations

from pathlib import Path

import pytest
from robot.api import ExecutionResult
from robot.libdocpkg import LibraryDocumentation
from robot.result import TestCase as Result

from sage_test.reference.keywords import Keyword, list_resource_files, load_keywords
from tests.support.robot_runs import ROOT, dry_run

pytestmark = pytest.mark.xdist_group("examples")  # their dry run takes seconds, and is made once
CHINESE_RESOURCE = ROOT / "resources/zh-CN/cluster.resource"
CHINESE = [
    Keyword(one.name, (), one.doc, source)
    for source in ("SageLibrary.chinese.Chinese", str(CHINESE_RESOURCE))
    for one in LibraryDocumentation(source).keywords
]
DOCUMENTED = [*load_keywords(), *CHINESE]
WRONG = {
    "unknown keyword": "| Node Should Bee | head | running |",
    "missing argument": "| Node Should Be | head |",
    "unknown value": "| Node Should Be | head | asleep |",
    "unknown option": "| Inject Fault | lossy | head | share=30 |",
    "missing file": "| Submit Job | python no_such_script.py |",
    "argument of a resource": "| Get Raylet Identity | head | worker-1 |",
}


@pytest.fixture(scope="module")
def results(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Result]:
    """One dry run with a test for each keyword's example, by the keyword's name."""
    lines = ["Language: zh-CN", "*** Settings ***"]
    lines += [f"Resource    {path}" for path in (*list_resource_files(), CHINESE_RESOURCE)]
    # Examples may build on an earlier step's application or result.
    lines += ["Suite Setup    Run Keywords    Serve Application    shop/serve.yaml"]
    lines += ["...    AND    Submit Job    python sums.py    working_dir=sums"]
    lines += ["*** Variables ***", "${before}    1", "${之前}    1", "*** Test Cases ***"]
    for one in (*DOCUMENTED, *(Keyword(name, (), row, "") for name, row in WRONG.items())):
        lines += [one.name, *(f"    {'    '.join(cells)}" for cells in one.examples)]
    directory: Path = tmp_path_factory.mktemp("examples")
    (directory / "examples.robot").write_text("\n".join(lines) + "\n", encoding="utf-8")
    done = dry_run("examples.robot", "--log", "none", "--report", "none", cwd=directory)
    # An example is a part of a test, so it may lack the check that a whole test needs.
    of_whole_tests = ("no step reads the result", "has no step that checks", "is a test's name")
    warnings = [line for line in done.stderr.splitlines() if "[ WARN ]" in line]
    assert [line for line in warnings if not any(text in line for text in of_whole_tests)] == []
    assert "[ ERROR ]" not in done.stderr
    return {test.name: test for test in ExecutionResult(str(directory / "out/output.xml")).suite.tests}


@pytest.mark.parametrize("keyword", DOCUMENTED, ids=lambda keyword: keyword.name)
def test_a_keyword_has_a_valid_example_of_itself(keyword: Keyword, results: dict[str, Result]) -> None:
    assert keyword.examples, "add a row such as '| Keyword | argument |' to its documentation"
    result = results[keyword.name]
    assert result.passed, result.message
    called = [step.name for step in result.body.filter(keywords=True)]
    assert any(keyword.name in {name, name.partition(" ")[2]} for name in called), called  # after Given, When or Then


@pytest.mark.parametrize("mistake", WRONG)
def test_a_wrong_example_is_found(mistake: str, results: dict[str, Result]) -> None:
    assert results[mistake].failed


@pytest.mark.parametrize("keyword", CHINESE, ids=lambda keyword: keyword.name)
def test_the_chinese_documentation_says_when_a_keyword_fails(keyword: Keyword) -> None:
    assert "失败" in keyword.summary


@pytest.mark.parametrize(
    "row",
    [
        "| 故障应被修复 | raylet被杀死 | 一个工作节点 | 0 秒 | 发现=2 秒 | 修复=60 秒 |",
        "| 工作应当 | 什么也不丢 | 最多停顿 10 秒 |",
        "| 伸缩集群 | 添加 | new-worker |",
        "| 开始操作 | scale | add | new-worker |",
        "| JSON答案应含 | status | workers.0.state | running |",
    ],
)
def test_a_chinese_example_translates_values_but_no_free_text(row: str) -> None:
    assert any(row in one.doc for one in CHINESE)
