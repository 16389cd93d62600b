"""Argument converters that accept Chinese or English values and report errors in Chinese."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterable
from datetime import timedelta
from enum import Enum
from functools import wraps
from typing import TypeVar

from sage_apps.jobs.promise import (
    FINISH_WITHIN_PHRASE,
    SAME_OUTPUT_PHRASE,
    ApplicationPromise,
    JobPromise,
)
from sage_apps.judge.promise import (
    CHECK_BY_PROMISE_PHRASE,
    MAX_ANSWER_TIME_PHRASE,
    MAX_LATENCY_PHRASE,
    MAX_STALL_PHRASE,
    MIN_ANSWERED_PERCENT_PHRASE,
    REPLICA_RECOVERY_PHRASE,
    Promise,
)
from sage_apps.judge.streams import FIRST_TOKEN_PHRASE, TOKEN_GAP_PHRASE
from sage_cli.characters import to_half_width
from sage_cli.chinese_words import has_chinese, translate_prefix, translate_units
from sage_harness.vocabulary import times
from sage_harness.vocabulary.choices import MAX_LISTED_VALUES, format_enum_member, normalise_name
from sage_harness.vocabulary.event import WORK_NODE, EventNode
from sage_harness.vocabulary.faults import PSEUDO_FAULT_NAMES, Faults
from sage_harness.vocabulary.metric import Comparison
from sage_harness.vocabulary.moment import LOG_TRIGGER_PREFIX, Moment
from sage_harness.vocabulary.node_name import Host, NodeName, list_node_names
from sage_harness.vocabulary.target import AND, Target
from sage_harness.vocabulary.workload import Workload
from sage_lab.faults import FaultKind
from sage_lab.faults.targets import split_at_plus
from SageLibrary.translation.words import load_translations

EnumT = TypeVar("EnumT", bound=Enum)
ValueT = TypeVar("ValueT")
MIN_SUGGESTION_SIMILARITY = 0.4  # low, because one typo in a two-character word is already half of it
DURATION_EXAMPLES = "30 秒、1 分钟、1 分 30 秒、500 毫秒"


def or_chinese(english: Callable[[str], ValueT], chinese: Callable[[str], ValueT]) -> Callable[[str], ValueT]:
    """Return a converter that reads what ``english`` reads, and gives other Chinese text to ``chinese``."""

    @wraps(english)
    def convert(text: str) -> ValueT:
        try:
            return english(text)
        except ValueError:
            if not has_chinese(text):
                raise
        return chinese(text)

    return convert


def make_enum_converter(
    enum_class: type[EnumT], translations: dict[str, str], type_name: str
) -> Callable[[str], EnumT]:
    """Build a Robot argument converter that accepts an enum's members in Chinese or English.

    ``translations`` maps English names to Chinese ones. Error messages refer to the enum as ``type_name``.
    """
    chinese_names = [translations.get(format_enum_member(member), format_enum_member(member)) for member in enum_class]
    members_by_term = {format_enum_member(member): member for member in enum_class}
    members_by_term |= {normalise_name(term): member for term, member in zip(chinese_names, enum_class, strict=True)}

    def parse_member(text: str) -> EnumT:
        matched_member = members_by_term.get(normalise_name(text))
        if matched_member is None:
            raise _make_unknown_value_error(text, type_name, chinese_names)
        return matched_member

    parse_member.__doc__ = f"{type_name}：{'、'.join(chinese_names)}。"
    return parse_member


def parse_faults(text: str) -> Faults:
    """一个故障、用 + 连接的几个同时发生的故障，或者“滚动重启”“无故障”。"""
    parse_fault = make_enum_converter(FaultKind, load_translations().faults, "故障")
    non_fault_names_by_term = {
        term: name for name in PSEUDO_FAULT_NAMES for term in (name, load_translations().operations[name])
    }
    return Faults(
        AND.join(non_fault_names_by_term.get(part) or parse_fault(part).value for part in split_at_plus(text))
    )


def parse_target(text: str) -> Target:
    """节点名，或者：头节点、一个工作节点、两个工作节点、所有工作节点、每个节点、最忙的工作节点、有副本的节点、
    部署的副本所在节点 NAME、有GPU的节点、带标签的节点 NAME=VALUE、Actor所在节点 NAME、依赖 NAME；
    几个目标用 + 连接。
    """
    try:
        return Target.parse(text)
    except ValueError:
        raise _make_unknown_value_error(
            text, "故障的目标", [*load_translations().targets.values(), *list_node_names()], "，也可以写节点名"
        ) from None


def parse_node_name(text: str) -> NodeName:
    """节点名：head、worker-1、worker-2 等，或 new-worker。"""
    try:
        return NodeName.parse(text)
    except ValueError:
        raise _make_unknown_value_error(text, "节点名", list_node_names()) from None


def parse_event_node(text: str) -> EventNode:
    """节点名；已声明作业的事件写 ``work`` 。"""
    return EventNode(WORK_NODE if text.strip().lower() == WORK_NODE else parse_node_name(text))


def parse_host(text: str) -> Host:
    """节点名，或其他主机名、地址；可以写作 主机:端口。"""
    try:
        return Host.parse(text)
    except ValueError:
        raise _make_unknown_value_error(text, "节点名", list_node_names()) from None


def parse_workload(text: str) -> Workload:
    """负载：任务、Actor、具名Actor、对象、放置组、作业；几个一起写时用逗号或顿号隔开。"""
    english_names_by_term = {term.lower(): name for name, term in load_translations().workloads.items()}
    parts = [part.strip() for part in re.split("[,，、]", text)]
    try:
        return Workload.parse(", ".join(english_names_by_term.get(part.lower(), part) for part in parts))
    except ValueError:
        raise _make_unknown_value_error(text, "负载", load_translations().workloads.values()) from None


def parse_promise(text: str) -> Promise:
    """对工作的要求：保持正确、什么也不丢、按文档失败、最多停顿 10 秒、至少回答 99.9 %、p99不超过 500 毫秒、
    副本恢复不超过 60 秒、写入不丢失、写入不重复、未见重复写入。
    流式回答还可以要求：首词元不超过 2 秒、词元间隔不超过 1 秒。
    只针对一个请求时写作：search 响应不超过 200 毫秒，或 search：至少回答 99 %。
    """
    translations = load_translations().promises
    at_most_in_chinese = translations[MAX_LATENCY_PHRASE].removeprefix("p99")
    time_limit_term = translations[MAX_ANSWER_TIME_PHRASE]
    match = re.match(rf"[^:]+:(?!\d)|.+(?={time_limit_term})", half_width_text := to_half_width(text))
    request_name = match[0] if match else ""
    english_text = re.sub(
        rf"^(p[\d.]+) ?{at_most_in_chinese}",
        r"\1 at most ",
        translate_prefix(half_width_text.removeprefix(request_name), "promises"),
    )
    try:
        return Promise.parse(f"{request_name} {translate_units(english_text)}")
    except ValueError:
        valid_values = [
            *(translations[term] for term in CHECK_BY_PROMISE_PHRASE),
            f"{translations[MAX_STALL_PHRASE]} 10 秒",
            f"{translations[MIN_ANSWERED_PERCENT_PHRASE]} 99.9 %",
        ]
        valid_values += [
            f"{translations[MAX_LATENCY_PHRASE]} 500 毫秒",
            f"{translations[REPLICA_RECOVERY_PHRASE]} 60 秒",
            f"{translations[FIRST_TOKEN_PHRASE]} 2 秒",
            f"{translations[TOKEN_GAP_PHRASE]} 1 秒",
        ]
        raise _make_unknown_value_error(text, "对工作的要求", valid_values) from None


def parse_job_promise(text: str) -> JobPromise:
    """对作业的要求：输出相同，或者“用时不超过 60 秒”。"""
    translations = load_translations().promises
    try:
        return JobPromise.parse(translate_units(translate_prefix(text, "promises")))
    except ValueError:
        raise _make_unknown_value_error(
            text, "对作业的要求", [translations[SAME_OUTPUT_PHRASE], f"{translations[FINISH_WITHIN_PHRASE]} 60 秒"]
        ) from None


def parse_application_promise(text: str) -> ApplicationPromise:
    """对作业或服务的要求。"""
    try:
        return ApplicationPromise(parse_job_promise(text))
    except ValueError:
        return ApplicationPromise(parse_promise(text))


def parse_comparison(text: str) -> Comparison:
    """比较：至少 10、至多 3、大于 0、小于 1.5，或者一个数。"""
    try:
        return Comparison.parse(translate_prefix(to_half_width(str(text)), "comparisons"))
    except ValueError:
        raise _make_unknown_value_error(
            text, "比较", [f"{term} 10" for term in load_translations().comparisons.values()]
        ) from None


def parse_moment(text: str) -> Moment:
    """时刻：5 秒、worker-1 is starting、日志出现 'HandleDrainNode'。"""
    term = load_translations().moments[LOG_TRIGGER_PREFIX]
    if text.startswith(term):
        return Moment.parse(text.replace(term, f"{LOG_TRIGGER_PREFIX} ", 1))
    try:
        return Moment.from_delay(parse_duration(text).total_seconds())
    except ValueError:
        pass
    try:
        return Moment.parse(text)
    except ValueError:
        raise ValueError(f"“{text}”不是时刻。时刻写作：5 秒、worker-1 is starting、{term} 'HandleDrainNode'") from None


def parse_duration(text: str | float) -> timedelta:
    """时间：30 秒、1 分钟、1 分 30 秒、500 毫秒。"""
    try:
        return times.parse_timedelta(text)
    except ValueError:
        raise ValueError(
            f"“{text}”不是时间{_explain_invalid_duration(str(text))}。时间写作：{DURATION_EXAMPLES}"
        ) from None


def _explain_invalid_duration(text: str) -> str:
    if times.is_negative(text):
        return "：时间不能是负数"
    return "：每个数都要有单位" if times.lacks_unit(text) else ""


def _make_unknown_value_error(
    text: str, type_name: str, valid_values: Iterable[str], extra_hint: str = ""
) -> ValueError:
    valid_values = list(valid_values)
    suggestions = difflib.get_close_matches(text.strip(), valid_values, n=1, cutoff=MIN_SUGGESTION_SIMILARITY)
    suggestion_text = f"，是不是“{suggestions[0]}”？" if suggestions else "。"
    valid_values_text = (
        f"可写：{'、'.join(valid_values)}{extra_hint}"
        if len(valid_values) <= MAX_LISTED_VALUES
        else "“sage-lab vocabulary --chinese”列出全部"
    )
    return ValueError(f"“{text}”不是{type_name}{suggestion_text}{valid_values_text}")
