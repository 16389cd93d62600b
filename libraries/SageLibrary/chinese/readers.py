"""Reads values in Chinese or English; errors are in Chinese."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterable
from datetime import timedelta
from enum import Enum
from typing import TypeVar

from robot.utils import timestr_to_secs

from SageLibrary.arguments.moment import LOG, Moment
from SageLibrary.arguments.node_name import Host, NodeName, names
from SageLibrary.arguments.target import ACTOR, Target
from SageLibrary.arguments.vocabulary import LISTED, plain, word_of
from SageLibrary.arguments.workload import Workload
from SageLibrary.chinese.words import words
from SageLibrary.work.promise import ANSWER, STALL, Promise

Word = TypeVar("Word", bound=Enum)
ALIKE = 0.4  # Chinese words are short: one wrong character of two is half of them
EXAMPLES = "30 秒、1 分钟、1 分 30 秒、500 毫秒"


def reader_of(members: type[Word], chinese: dict[str, str], what: str) -> Callable[[str], Word]:
    """How Robot reads a word of this set; ``chinese``: the words by the English ones, ``what`` names the set."""
    names = [chinese.get(word_of(member), word_of(member)) for member in members]
    by_word = {word_of(member): member for member in members}
    by_word |= {plain(word): member for word, member in zip(names, members, strict=True)}

    def read(text: str) -> Word:
        found = by_word.get(plain(words().former_values.get(text.strip(), text)))
        if found is None:
            raise _wrong(text, what, names)
        return found

    read.__doc__ = f"{what}：{'、'.join(names)}。"
    return read


def read_target(text: str) -> Target:
    """节点名，或者：头节点、一个工作节点、两个工作节点、所有工作节点、每个节点、最忙的工作节点、Actor所在节点 NAME。"""
    chinese = {word: english for english, word in words().targets.items()}
    actor = words().targets[ACTOR]
    try:
        return Target.parse(chinese.get(text.strip(), text.replace(actor, f"{ACTOR} ")))
    except ValueError:
        raise _wrong(text, "故障的目标", [*chinese, *names()], "，也可以写节点名") from None


def read_node(text: str) -> NodeName:
    """节点名：head、worker-1、worker-2 等，或 new-worker。"""
    try:
        return NodeName.parse(text)
    except ValueError:
        raise _wrong(text, "节点名", names()) from None


def read_host(text: str) -> Host:
    """节点名，或其他主机名、地址；可以写作 主机:端口。"""
    try:
        return Host.parse(text)
    except ValueError:
        raise _wrong(text, "节点名", names()) from None


def read_workload(text: str) -> Workload:
    """负载：任务、Actor、具名Actor、对象、放置组、作业；几个一起写时用逗号或顿号隔开。"""
    english = {word.lower(): name for name, word in words().workloads.items()}
    parts = [one.strip() for one in re.split("[,，、]", text)]
    try:
        return Workload.parse(", ".join(english.get(one.lower(), one) for one in parts))
    except ValueError:
        raise _wrong(text, "负载", words().workloads.values()) from None


def read_promise(text: str) -> Promise:
    """对工作的要求：保持正确、什么也不丢、按文档失败、“最多停顿 10 秒”，或者“至少回答 99.9 %”。"""
    english = {word: promise for promise, word in words().promises.items()}
    if text.startswith(longest := words().promises[STALL]):
        return Promise.to_stall(read_time(text.removeprefix(longest)))
    try:
        return Promise.parse(english.get(text.strip(), text.replace(words().promises[ANSWER], f"{ANSWER} ")))
    except ValueError:
        raise _wrong(
            text, "对工作的要求", [*english, f"{longest} 10 秒", f"{words().promises[ANSWER]} 99.9 %"]
        ) from None


def read_moment(text: str) -> Moment:
    """时刻：5 秒、worker-1 is starting、日志出现 'HandleDrainNode'。"""
    word = words().moments[LOG]
    if text.startswith(word):
        return Moment.parse(text.replace(word, f"{LOG} ", 1))
    try:
        return Moment.after(read_time(text).total_seconds())
    except ValueError:
        pass
    try:
        return Moment.parse(text)
    except ValueError:
        raise ValueError(f"“{text}”不是时刻。时刻写作：5 秒、worker-1 is starting、{word} 'HandleDrainNode'") from None


def read_time(text: str | float) -> timedelta:
    """时间：30 秒、1 分钟、1 分 30 秒、500 毫秒。"""
    units = words().units
    plainly = re.sub("|".join(units), lambda unit: f"{units[unit[0]]} ", str(text))
    try:
        return timedelta(seconds=float(timestr_to_secs(plainly.strip())))
    except ValueError:
        raise ValueError(f"“{text}”不是时间。时间写作：{EXAMPLES}") from None


def _wrong(text: str, what: str, known: Iterable[str], besides: str = "") -> ValueError:
    known = list(known)
    near = difflib.get_close_matches(text.strip(), known, n=1, cutoff=ALIKE)
    hint = f"，是不是“{near[0]}”？" if near else "。"
    others = f"可写：{'、'.join(known)}{besides}" if len(known) <= LISTED else "“sage-lab vocabulary --chinese”列出全部"
    return ValueError(f"“{text}”不是{what}{hint}{others}")
