"""Print a Markdown page that documents the journal events and state files of sage-cluster.

Names and keys come from the source, and their descriptions from docs/state.yaml.
usage: python scripts/list_state.py >docs/state.md
"""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from pkgutil import resolve_name

import yaml

from sage_cluster.model import OperationResult
from sage_cluster.operations.journal import MAX_JOURNAL_BYTES
from sage_cluster.state.paths import StatePaths
from sage_cluster.state.writing import get_lock_path

REPOSITORY_ROOT = Path(__file__).resolve().parents[1]
DESCRIPTIONS_PATH = REPOSITORY_ROOT / "docs" / "state.yaml"
EXAMPLE_CONFIG_PATH = Path("/nonexistent/config.yaml")
PAGE_TEMPLATE = """\
# Journal and state files

`make docs` generates this page from the source and [state.yaml](state.yaml).

## Journal events

The journal has one JSON object per line; `sage-cluster journal --json` prints the newest. Each has `event`, `time`
(UTC, ISO 8601), `monotonic` (seconds), `pid` and `format_version`, and those further keys that apply.
[Alerts](operations.md#alerts-and-metrics) have their own names.

| event | further keys | meaning |
|---|---|---|
{events}

## Files on the controller

These are beside a configuration named `config.yaml`. The journal is rotated at {megabytes:g} MB. A damaged state file
is renamed to `NAME.unreadable`. See [upgrading.md](upgrading.md#stored-files) for format versions.

| file | content |
|---|---|
{controller}

## Files on a node

`~/.sage/state/HOST-HASH/` serves the running Ray of one `temp_dir`. If the home directory is not writable, these
files are in `temp_dir`. The link `sage_cluster_node` in `temp_dir` names the node that uses it.

| file | content |
|---|---|
{session}

`~/.sage/state/HOST-HASH-cluster-HASH/` outlives a stop and a reboot.

| file | content |
|---|---|
{cluster}
"""


def _find_possible_string_values(expression: ast.expr, module: ast.Module) -> list[str]:
    """Return the possible string values of an AST expression. For a dictionary, return its keys.

    Raises ValueError if the kind of expression is not supported.
    """
    candidate_expressions: list[ast.expr] = []
    match expression:
        case ast.Constant(value=str(text)):
            return [text]
        case ast.Dict(keys=keys) if all(keys):
            return [text for key in keys if key for text in _find_possible_string_values(key, module)]
        case ast.Call() if ast.unparse(expression) == "result.to_dict()":
            return list(OperationResult("").to_dict())
        case ast.IfExp():
            candidate_expressions = [expression.body, expression.orelse]
        case ast.Tuple():
            candidate_expressions = expression.elts
        case ast.Name():
            candidate_expressions = list(_find_assigned_values(expression.id, module))
    if not candidate_expressions:
        raise ValueError(f"cannot derive journal events or keys from '{ast.unparse(expression)}'; use literals")
    return [
        text
        for candidate_expression in candidate_expressions
        for text in _find_possible_string_values(candidate_expression, module)
    ]


def _find_assigned_values(name: str, module: ast.Module) -> Iterator[ast.expr]:
    for node in ast.walk(module):
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == name:
            yield node.value
        elif isinstance(node, ast.For) and ast.unparse(node.target) == name:
            yield node.iter


def find_journal_events(source_texts: Iterable[str]) -> dict[str, set[str]]:
    """Find the journal events that are recorded in ``source_texts``.

    Map each event's name to the keys that it can have.
    """
    keys_by_event: dict[str, set[str]] = {}
    for module in (ast.parse(source) for source in source_texts if "journal.record(" in source):
        for call in ast.walk(module):
            if isinstance(call, ast.Call) and ast.unparse(call.func).endswith("journal.record"):
                key_lists = [
                    [keyword.arg] if keyword.arg else _find_possible_string_values(keyword.value, module)
                    for keyword in call.keywords
                ]
                for event in _find_possible_string_values(call.args[0], module):
                    keys_by_event.setdefault(event, set()).update(*key_lists)
    return keys_by_event


def _build_description_rows(descriptions: dict[str, str], expected_names: Iterable[str]) -> list[tuple[list[str], str]]:
    """Convert a mapping such as ``{"a, b": "text"}`` into table rows such as ``(["a", "b"], "text")``.

    Each key of ``descriptions`` is a comma-separated list of names. Raises ValueError unless these names, taken
    together, are exactly ``expected_names``.
    """
    rows = [(names.split(", "), text) for names, text in descriptions.items()]
    if missing_or_extra_names := {name for names, _ in rows for name in names} ^ set(expected_names):
        raise ValueError(f"add to docs/state.yaml, or remove from it: {', '.join(sorted(missing_or_extra_names))}")
    return rows


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _format_event_table(descriptions: dict[str, str]) -> str:
    keys_by_event = find_journal_events(
        path.read_text(encoding="utf-8") for path in (REPOSITORY_ROOT / "libraries" / "sage_cluster").rglob("*.py")
    )
    return "\n".join(
        f"| {_format_names(names)} | "
        f"{_format_names(sorted({key for name in names for key in keys_by_event[name]}))} | {text} |"
        for names, text in _build_description_rows(descriptions, keys_by_event)
    )


def _format_controller_files_table(descriptions: dict[str, str]) -> str:
    state_paths = StatePaths.for_config(EXAMPLE_CONFIG_PATH)
    paths = {name: path for name, path in vars(state_paths).items() if path}
    paths |= {"rotated_journal": state_paths.rotated_journal, "config_lock": get_lock_path(EXAMPLE_CONFIG_PATH)}
    return "\n".join(
        f"| {_format_names(str(paths[name].relative_to(EXAMPLE_CONFIG_PATH.parent)) for name in names)} | {text} |"
        for names, text in _build_description_rows(descriptions, paths)
    )


def _format_node_files_table(descriptions: dict[str, str]) -> str:
    table = "\n".join(f"| {_format_names(names.split(', '))} | {text} |" for names, text in descriptions.items())
    return re.sub(r"<([\w.]+:\w+)>", lambda match: resolve_name(f"sage_cluster.on_node.{match[1]}"), table)


def render_page(descriptions: dict[str, dict[str, str]]) -> str:
    """Return the state reference page as Markdown. Raises ValueError if the descriptions do not match the code."""
    return PAGE_TEMPLATE.format(
        events=_format_event_table(descriptions["events"]),
        controller=_format_controller_files_table(descriptions["controller"]),
        session=_format_node_files_table(descriptions["session"]),
        cluster=_format_node_files_table(descriptions["cluster"]),
        megabytes=MAX_JOURNAL_BYTES / 1e6,
    )


if __name__ == "__main__":
    sys.stdout.write(render_page(yaml.safe_load(DESCRIPTIONS_PATH.read_text(encoding="utf-8"))))
