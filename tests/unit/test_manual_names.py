"""Names that the manual quotes on their own exist: Python names, subcommands, options, arguments and keys.

Whole command lines, dotted keys and keywords are checked in test_manual.py.
"""

from __future__ import annotations

import builtins
import importlib.util
import re
import shlex
import warnings
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import click
import pytest
import yaml

from sage_cluster import ConfigManager
from sage_cluster.config.check import ConfigWarning
from sage_cluster.config.schema import Config
from sage_lab.faults import catalogue
from sage_test.reference.keywords import load_keywords
from tests.support.manual import (
    BLOCK,
    DOCS,
    PRODUCT,
    PROGRAMS,
    command_lines,
    each_page,
    mistakes,
    read,
    sources,
    spans,
)

EXEMPT = {
    # Ray
    *("--include-log-monitor", "--metrics-export-port", "--no-monitor", "--system-config"),
    *("ActorUnavailableError", "OutOfDiskError", "max_failures", "num_cpus=", "storage_path", "timeout_s"),
    *("RAY_RUNTIME_ENV_WORKING_DIR_CACHE_SIZE_GB", "runtime_env_setup"),
    # other programs
    *("--metadata", "--parser", "--rerunfailed", "--testlevelsplit", "hidepid="),
    *("--device", "--env-file", "--group-add", "--preserve-env", "--runtime", "--shm-size", "--ulimit"),
    *("--constraint", "--prefer-binary", "POETRY_HTTP_BASIC_NAME_PASSWORD", "UV_INDEX_NAME_PASSWORD"),
    *("DB_PASS", "HF_TOKEN", "WANDB_KEY"),
    *("API_KEY", "Cookie", "Given", "Then", "kube_control_plane", "kvm_amd", "sch_netem", "ssh -G", "tags="),
    # ours, but of another kind than they look, or composed at run time
    *("--only", "fix=", "option", "report", "sage_cluster.on_node.x", "sage_lab.slow_nodes"),
    *("REDIS_HOST", "REDIS_PASSWORD", "NAME_PASSWORD", "REDIS_PORT", "REDIS_URL"),
}
"""Quoted words that the checks cannot find in the product."""
CALL = re.compile(r"(?<![\w/])([A-Za-z_][\w.]*)\(")
PYTHON_NAME = re.compile(r"@\w+|[A-Z][a-z]+(?:[A-Z][a-z]+)*|[A-Za-z][A-Za-z0-9]*(?:_[A-Za-z0-9]+)+")
MODULE = re.compile(r"(?<![\w/])(?:sage_(?:cli|cluster|lab|results|test)|SageLibrary)(?:\.[a-z_]+)*(?![\w/])")


@cache
def find_in_code(pattern: str, *places: str) -> frozenset[str]:
    return frozenset(re.findall(pattern, "\n".join(sources(*places).values())))


def is_defined(name: str) -> bool:
    """Whether the product has a function or class of this name."""
    return name in find_in_code(r"(?:def|class) (\w+)", "libraries") or hasattr(builtins, name)


def is_used(name: str) -> bool:
    """Whether the product defines or assigns the name, or has it as a string, such as a key or a variable."""
    return is_defined(name) or name in find_in_code(r'[\s."({](\w+)(?:"|:| ?=)', *PRODUCT)


def is_module(name: str) -> bool:
    try:
        return importlib.util.find_spec(name) is not None
    except ModuleNotFoundError:
        return False


def find_unknown_python_names(span: str) -> Iterator[str]:
    for call in CALL.findall(span):
        *owners, function = call.split(".")
        if not is_defined(function) or not all(is_defined(owner) for owner in owners if owner[0].isupper()):
            yield call
    yield from (module for module in MODULE.findall(span) if not is_module(module))
    # Tests, our environment variables and packages have checks of their own.
    if PYTHON_NAME.fullmatch(span) and not span.startswith(("test_", "SAGE_")) and not MODULE.fullmatch(span):
        metric = re.fullmatch(r"sage_cluster_(\w+)_total", span)
        if not is_used(metric[1] if metric else span.lstrip("@")):
            yield span


def list_options(command: click.Command) -> Iterator[str]:
    context = click.Context(command)
    yield from (name for param in command.get_params(context) for name in (*param.opts, *param.secondary_opts))
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            yield from list_options(command.get_command(context, name))


@cache
def collect_options() -> set[str]:
    return {option for program in PROGRAMS.values() for option in list_options(program)}


@cache
def collect_arguments() -> set[str]:
    of_keywords = {re.match(r"\W*(\w+)", argument)[1] for keyword in load_keywords() for argument in keyword.arguments}
    return of_keywords | {option.name for kind in catalogue() for option in kind.options}


def find_unknown_command_words(span: str) -> Iterator[str]:
    """Check an option such as `--yes`, or a command without its program, such as `config init --force`."""
    first_word = span.split(maxsplit=1)[0]
    if option := re.match(r"--[\w-]+", span):
        yield from {option[0]} - collect_options()
    elif first_word in PROGRAMS["sage-cluster"].commands and re.fullmatch(r"[a-z-]+( [\w-]+)+", span):
        is_fault = span in {kind.name for kind in catalogue()}
        if not is_fault and any(mistakes(["sage-cluster", *span.split()])):
            yield span


def find_unknown_arguments(span: str) -> Iterator[str]:
    """Check a keyword's argument, on its own or in a row."""
    for cell in re.split(r" {2,}", span):
        if argument := re.match(r"([a-z_]+)=", cell):
            yield from {argument[0]} - {f"{name}=" for name in collect_arguments()}


def find_unknown_names(text: str) -> list[str]:
    checks = (find_unknown_python_names, find_unknown_command_words, find_unknown_arguments)
    return sorted({name for span in spans(text) for check in checks for name in check(span)} - EXEMPT)


@each_page
def test_quoted_names_exist(page: Path) -> None:
    unknown = find_unknown_names(read(page))
    assert not unknown, "correct the page, or add another program's word to EXEMPT"


@pytest.mark.parametrize(
    ("span", "wrong"),
    [
        ("ProbeAnswer", "ProbeAnswer"),
        ("why_not_healed", "why_not_healed"),
        ("@register_undoer", "@register_undoer"),
        ('tags=breaks("power cut")', "breaks"),
        ("ClusterManager.begin_cluster()", "ClusterManager.begin_cluster"),
        ("ClusterBoss.start_cluster()", "ClusterBoss.start_cluster"),
        ("python -m sage_test.runner.durations", "sage_test.runner.durations"),
        ("--no-checks", "--no-checks"),
        ("config chek", "config chek"),
        ("restart --roll", "restart --roll"),
        ("lossy    worker-1    5 s    per_cent=30", "per_cent="),
    ],
)
def test_a_wrong_name_is_found(span: str, wrong: str) -> None:
    assert wrong in find_unknown_names(f"`{span}`")


def test_the_examples_in_the_help_of_commands_are_valid() -> None:
    calls = list(command_lines(read(DOCS / "commands.md")))
    assert calls
    assert not [(shlex.join(words), wrong) for words in calls for wrong in mistakes(words)]


@each_page
def test_example_configurations_have_only_known_keys(page: Path, tmp_path: Path) -> None:
    for number, (language, example) in enumerate(BLOCK.findall(read(page))):
        if language == "yaml" and Config.model_fields.keys() & yaml.safe_load(example):
            path = tmp_path / f"{number}.yaml"
            path.write_text(example, encoding="utf-8")
            with warnings.catch_warnings(action="error", category=ConfigWarning):
                ConfigManager(path).load()
