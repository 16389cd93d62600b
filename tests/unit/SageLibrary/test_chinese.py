"""The Chinese vocabulary: nothing is missing, what is wrong is said in Chinese, and the twin suite says the same."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum
from pathlib import Path

import pytest
from robot.api import ExecutionResult
from robot.api import TestSuite as Suite
from robot.libdocpkg import LibraryDocumentation

from sage_cluster import NodeState
from sage_cluster.supervision.health import Health
from sage_harness.vocabulary.choices import format_enum_member
from sage_harness.vocabulary.target import ACTOR, DEPENDENCY_TARGET_PREFIX, LABEL, REPLICA_OF
from sage_harness.vocabulary.target import WORDS as TARGETS
from sage_lab.faults import FaultKind
from SageLibrary.chinese import Chinese
from SageLibrary.selftest.keywords.connection import SshProblem
from SageLibrary.translation.words import load_resource_translations, load_translations, translate_message
from tests.support.robot_runs import run_robot_forked

ROOT = Path(__file__).parents[3]
RESOURCE = ROOT / "resources/zh-CN/cluster.resource"
ADD = "add what is missing to resources/zh-CN/keywords.yaml or words.yaml"
ENGLISH = LibraryDocumentation("SageLibrary").keywords
PREFIXES = ("假定", "当", "那么", "并且", "但是", "Given", "When", "Then", "And", "But")


def plain(members: Iterable[Enum]) -> set[str]:
    return {format_enum_member(member) for member in members}


def test_every_keyword_and_argument_has_chinese_words() -> None:
    assert {keyword.name for keyword in ENGLISH} == set(load_translations().keywords), ADD
    arguments = {argument.name for keyword in ENGLISH for argument in keyword.args} - {""}  # the marker "*" has none
    assert arguments == set(load_translations().arguments), ADD
    assert all(name and doc for name, doc in load_translations().keywords.values())


@pytest.mark.parametrize(
    ("members", "section"),
    [
        (plain(FaultKind), load_translations().faults),
        (plain(NodeState), load_translations().states),
        (plain(Health), load_translations().supervised_states),
        (plain(SshProblem), load_translations().problems),
        (
            {*TARGETS, ACTOR, DEPENDENCY_TARGET_PREFIX, LABEL, REPLICA_OF},
            load_translations().targets,
        ),
    ],
    ids=["faults", "states", "supervised", "problems", "targets"],
)
def test_every_value_has_a_chinese_word_of_its_own(members: set[str], section: dict[str, str]) -> None:
    assert members == set(section), ADD
    assert len(set(section.values())) == len(section)


def test_no_two_keywords_have_one_name() -> None:
    names = [name for name, _ in load_translations().keywords.values()] + list(
        load_resource_translations("cluster.resource").values()
    )
    assert len(names) == len(set(names))
    assert len(Chinese().get_keyword_names()) == len(load_translations().keywords)


WRONG = {
    "注入故障    raylet被杀    一个工作节点": "故障: “raylet被杀”不是故障，是不是“raylet被杀死”？",
    "注入故障    冻结    一个节点": "目标: “一个节点”不是故障的目标，是不是“一个工作节点”？",
    "节点状态应为    worker-1    运型": "状态: “运型”不是节点状态，是不是“运行”？",
    "节点状态应为    wroker-1    运行": "节点: “wroker-1”不是节点名，是不是“worker-1”？",
    "节点状态应为    head    运行    限时=5 秒种": "限时: “5 秒种”不是时间。时间写作：30 秒",
    "伸缩集群    增加    new-worker": "'增加'",
    "提交作业    sums/sums.py    应含有=42": "did you mean '应含'?",
    "部署服务    shop/serve.yml": "did you mean 'shop/serve.yaml'?",
    "作业应经受住    冻结    头节点    1 秒    输出相等": "“输出相等”不是对作业的要求，是不是“输出相同”？",
    "启动集": "Did you mean:\n    SageLibrary.chinese.Chinese.启动集群",
}
RIGHT = [
    "注入故障    GCS被杀死    头节点",
    "故障应被修复    断电    worker-1    4 秒    发现=5 秒    修复=1 分 30 秒",
    "节点状态应为    head    running    限时=500 毫秒",
    "伸缩集群    添加    new-worker:22",
    "注入故障    丢包    带标签的节点 zone=east    percent=30",
    "部署服务    shop/serve.yaml    请求=GET /price?item=3    字段=price    应含=42",
    (
        "部署服务    shop/serve.yaml\n    "
        "服务应经受住    断电 + 冻结    有副本的节点 + worker-2    4 秒    p95不超过 500 毫秒    副本恢复不超过 1 分钟"
    ),
    (
        "Submit Job    python sums.py    working_dir=sums\n    "
        "作业应经受住    滚动重启    所有工作节点    0 秒    输出相同    用时不超过 2 分钟"
    ),
    "指标应为    ray_tasks    至少 3    限时=30 秒",
]


def robot(directory: Path, lines: list[str], *options: str) -> str:
    suite = directory / "lines.robot"
    head = ["Language: zh-CN", "*** 设置 ***", f"资源文件    {RESOURCE}", "*** 用例 ***"]
    suite.write_text("\n".join([*head, *(f"用例 {n}\n    假定 {line}" for n, line in enumerate(lines))]) + "\n")
    words = ["--outputdir", str(directory), "--consolecolors", "off", "--log", "none", "--report", "none", *options]
    done = run_robot_forked(*words, suite.name, cwd=directory)
    return done.stdout + done.stderr


def test_a_dry_run_says_in_chinese_what_is_wrong_and_where(tmp_path: Path) -> None:
    output = robot(tmp_path, [*WRONG, *RIGHT], "--dryrun")
    for number, line in enumerate(WRONG):
        (found,) = [part for part in output.split("lines.robot:")[1:] if part.startswith(f"{6 + 2 * number}: ")]
        assert WRONG[line] in found
    assert f"{len(RIGHT)} passed, {len(WRONG)} failed" in output


def test_chinese_words_run(tmp_path: Path) -> None:
    lines = [
        "工作节点应读作    workers_ssh_hosts: a,b:2222    a:22, b:2222",
        "同时写入不应丢失    写入者数=3",
        "工作节点应读作    workers_ssh_hosts: a    b:22",
    ]
    robot(tmp_path, lines)
    passed, named, failed = ExecutionResult(str(tmp_path / "output.xml")).suite.tests
    assert (passed.status, named.status, failed.status) == ("PASS", "PASS", "FAIL")
    assert failed.message == "工作节点为“a:22”，应为“b:22”"


@pytest.mark.parametrize(
    ("english", "chinese"),
    [
        (
            "the state of worker-1 was 'running', should be 'stopped' within 1 s; "
            "seen: 'running' from 0.0 s on, then 'cut off' from 1.2 s on",
            "worker-1 的状态为“运行”，应在 1 秒内变为“停止”。经过：0.0 秒起“运行”，1.2 秒起“网络隔断”",
        ),
        ("it was detected after 0.02 s, should be 0.001 s", "0.02 秒后才发现故障，应在 0.001 秒内发现"),
        ("'start cluster' failed:\nhead: no answer", "“启动集群”失败：\nhead: no answer"),
        (
            "there is no cluster yet; the suite needs 'Suite Setup    Bring The Lab Up'",
            "还没有集群；用例集需要“用例集启程    搭建实验环境”",
        ),
        ("what nobody foresaw", "what nobody foresaw"),
    ],
)
def test_what_a_failed_test_says_is_chinese(english: str, chinese: str) -> None:
    assert translate_message(english) == chinese


def steps(suite: Path, english: dict[str, str]) -> list[list[tuple[str, int]]]:
    """For each test: the English name of each step and how many arguments it has, the teardown last."""
    tests = []
    for test in Suite.from_file_system(str(suite)).tests:
        calls = [*test.body, *([test.teardown] if test.has_teardown else [])]
        named = []
        for call in calls:
            first, _, rest = call.name.partition(" ")
            name = rest if first in PREFIXES else call.name
            named.append((english.get(name, name), len(call.args)))
        tests.append(named)
    return tests


def test_the_twin_of_the_lifecycle_suite_says_the_same() -> None:
    english = {chinese: name for name, (chinese, _) in load_translations().keywords.items()}
    english |= {chinese: name for name, chinese in load_resource_translations("cluster.resource").items()}
    assert steps(ROOT / "robot/zh-CN/lifecycle.robot", english) == steps(ROOT / "robot/lifecycle.robot", {})


def test_every_word_of_the_resource_has_its_chinese_one() -> None:
    keywords = [
        keyword
        for name in ("cluster.resource", "unrelated-processes.resource")
        for keyword in LibraryDocumentation(str(ROOT / "resources" / name)).keywords
    ]
    assert sorted(load_resource_translations("cluster.resource")) == sorted(keyword.name for keyword in keywords), (
        f"add it to {RESOURCE}"
    )
