"""Extract all error messages from the source code, and print them as a Markdown page.

Each message is shown with a suggested fix, taken from the error's ``fix`` argument or from docs/fixes.yaml. That file
also explains the cause of each error whose message is not self-explanatory.
usage: python scripts/list_errors.py >docs/errors.md
"""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

import yaml

REPOSITORY_ROOT = Path(__file__).resolve().parents[1]
ERROR_FIXES_PATH = REPOSITORY_ROOT / "docs" / "fixes.yaml"
SECTION_TITLES_BY_PACKAGE = {
    "sage_cluster": "sage-cluster",
    "sage_lab": "sage-lab",
    "SageLibrary": "Keywords of the suites",
    "sage_harness": "Keywords of the suites",
    "sage_apps": "Keywords of the suites",
    "sage_test": "sage-test",
    "sage_results": "Reports",
    "sage_cli": "All commands",
}
RUNTIME_VALUE_PLACEHOLDER = "…"
ERROR_CLASS_SUFFIXES = ("Error", "ClickException")
EXTERNAL_ERROR_DESCRIPTIONS = {
    "AssertionError": "A check failed. The message gives the actual and the expected value.",
    "AttributeError": "A program used a name that the module does not have.",
    "ClickException": "The command failed.",
    "ConnectionError": "A connection failed, or the server sent an unexpected reply.",
    "ConnectionRefusedError": "Nothing listens on the port.",
    "ConnectionResetError": "The other side closed the connection.",
    "EOFError": "The other side closed the connection.",
    "KeyError": "The name is unknown.",
    "OSError": "A connection failed, or the server sent an unexpected reply.",
    "RuntimeError": "A keyword was called out of order.",
    "TypeError": "An argument has the wrong type.",
    "TimeoutError": "The other side did not answer in time.",
    "UsageError": "The command line is invalid.",
    "ValueError": "A value is invalid. For a configuration file, the text follows the file, line, key and `expected`.",
}
PAGE_HEADER = """\
# Error messages

Search this page for a few words of your message; `…` stands for a variable part.
[troubleshooting.md](troubleshooting.md) covers further symptoms.
This page is made from the source by `make docs`.
"""


class ErrorMessage(NamedTuple):
    """An error message found in the source, with its package, error class, fix and location."""

    package: str
    error_class_name: str
    text: str
    fix: str
    location: str


def find_error_messages(package: str) -> Iterator[ErrorMessage]:
    """Yield the error messages in a package's source code. Skip errors that just repeat another error's message."""
    for path in sorted((REPOSITORY_ROOT / "libraries" / package).rglob("*.py")):
        tree = ast.parse(path.read_text(encoding="utf-8"))
        string_constants = _find_string_constants(tree)
        for call in (node for node in ast.walk(tree) if isinstance(node, ast.Call)):
            callee_name = call.func.attr if isinstance(call.func, ast.Attribute) else getattr(call.func, "id", "")
            if isinstance(call.func, ast.Call) and getattr(call.func.func, "id", "") == "choose_error_type":
                callee_name = "AssertionError"  # the base class of both choices
            if not callee_name.endswith(ERROR_CLASS_SUFFIXES) or not callee_name[:1].isupper() or not call.args:
                continue
            message_expression, *advice_expressions = _split_message_and_advice(call.args[0], tree)
            message_text = _expression_to_message_text(message_expression, string_constants)
            if _has_literal_text(message_text):  # otherwise it only forwards another error's message
                fix = next(
                    (
                        _expression_to_message_text(argument, string_constants)
                        for argument in (
                            *advice_expressions,
                            *(keyword.value for keyword in call.keywords if keyword.arg == "fix"),
                        )
                    ),
                    "",
                )
                location = f"{path.relative_to(REPOSITORY_ROOT)}:{call.lineno}"
                yield ErrorMessage(
                    package,
                    callee_name,
                    " ".join(message_text.split()),
                    fix if _has_literal_text(fix) else "",
                    location,
                )


def read_error_descriptions(*packages: str) -> dict[str, str]:
    """Return the description of each error class, keyed by class name.

    The classes of all packages are included. If two classes have the same name, the one in ``packages`` wins.
    """
    descriptions = dict(EXTERNAL_ERROR_DESCRIPTIONS)
    for defining_package in (*SECTION_TITLES_BY_PACKAGE, *packages):
        descriptions |= _read_error_class_docstrings(defining_package)
    return descriptions


@cache
def _read_error_class_docstrings(package: str) -> dict[str, str]:
    """Map each error class that a package defines to the first paragraph of its docstring."""
    return {
        node.name: " ".join(text.split("\n\n")[0].split())
        for path in sorted((REPOSITORY_ROOT / "libraries" / package).rglob("*.py"))
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(node, ast.ClassDef)
        and node.name.endswith(ERROR_CLASS_SUFFIXES)
        and (text := ast.get_docstring(node))
    }


def render_page(fixes_and_causes: dict[str, dict[str, str]]) -> str:
    """Return the error reference page as Markdown. ``fixes_and_causes`` is the content of docs/fixes.yaml."""
    parts = [PAGE_HEADER]
    for title in dict.fromkeys(SECTION_TITLES_BY_PACKAGE.values()):
        packages = [package for package, own_title in SECTION_TITLES_BY_PACKAGE.items() if own_title == title]
        parts.append(f"## {title}\n")
        descriptions = read_error_descriptions(*packages)
        error_messages = sorted(
            {message for package in packages for message in find_error_messages(package)},
            key=lambda entry: (entry.error_class_name, entry.text),
        )
        for error_class_name in dict.fromkeys(message.error_class_name for message in error_messages):
            parts.append(f"### {error_class_name}\n\n{descriptions[error_class_name]}\n")
            parts += _format_messages_with_fixes(
                [entry for entry in error_messages if entry.error_class_name == error_class_name],
                fixes_and_causes["fix"].get(error_class_name, ""),
                fixes_and_causes,
            )
    return "\n".join(parts)


def _format_messages_with_fixes(
    error_messages: list[ErrorMessage], default_fix: str, fixes_and_causes: dict[str, dict[str, str]]
) -> Iterator[str]:
    """Yield Markdown that lists the messages of one error class and how to fix them.

    ``default_fix`` comes first, followed by a list of the messages that have no specific fix. Messages with a specific
    fix follow in a table. ``fixes_and_causes`` is the content of docs/fixes.yaml.
    """
    message_fix_pairs = sorted(
        {(entry.text, entry.fix or fixes_and_causes["fix"].get(entry.text, "")) for entry in error_messages}
    )
    list_items = [
        f"- {_format_cell(text)}{_format_cause(text, fixes_and_causes)}" for text, fix in message_fix_pairs if not fix
    ]
    table_rows = [
        f"| {_format_cell(text)} | {_format_cell(fix)}{_format_cause(text, fixes_and_causes)} |"
        for text, fix in message_fix_pairs
        if fix
    ]
    if list_items:
        yield "\n".join([f"**What to do:** {default_fix}\n", *list_items, ""])
    if table_rows:
        yield "\n".join(["| message | what to do |", "|---|---|", *table_rows, ""])


def _has_literal_text(text: str) -> bool:
    return bool(text.replace(RUNTIME_VALUE_PLACEHOLDER, "").strip(" :;,.()'\n"))


def _format_cause(text: str, fixes_and_causes: dict[str, dict[str, str]]) -> str:
    return f"<br>**Cause:** {_format_cell(fixes_and_causes['why'][text])}" if text in fixes_and_causes["why"] else ""


def _format_cell(text: str) -> str:
    text = re.sub(f"{RUNTIME_VALUE_PLACEHOLDER}+", RUNTIME_VALUE_PLACEHOLDER, " ".join(text.split()))
    return text.replace("|", "\\|").replace("<", "&lt;").replace("*", "\\*")


def _split_message_and_advice(node: ast.expr, tree: ast.Module) -> list[ast.expr]:
    """Split the AST expression of an error message into the message itself and its pieces of advice.

    If ``node`` is a call ``append_advice(message, *advice)``, return the call's arguments. An argument that is a
    variable is replaced by the value last assigned to it. For any other expression, return ``[node]``.
    """
    if not isinstance(node, ast.Call) or ast.unparse(node.func) != "append_advice":
        return [node]
    assignments = (
        statement
        for statement in ast.walk(tree)
        if isinstance(statement, ast.Assign) and statement.lineno < node.lineno
    )
    last_value_by_variable = {
        ast.unparse(statement.targets[0]): statement.value
        for statement in sorted(assignments, key=lambda statement: statement.lineno)
    }
    return [last_value_by_variable.get(ast.unparse(argument), argument) for argument in node.args]


def _find_string_constants(tree: ast.Module) -> dict[str, str]:
    return {
        target.id: node.value.value
        for node in tree.body
        if isinstance(node, ast.Assign) and isinstance(node.value, ast.Constant) and isinstance(node.value.value, str)
        for target in node.targets
        if isinstance(target, ast.Name)
    }


def _expression_to_message_text(node: ast.expr, constants: dict[str, str]) -> str:
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value
    if isinstance(node, ast.Name) and node.id in constants:
        return constants[node.id]
    if isinstance(node, ast.JoinedStr):
        return "".join(
            _expression_to_message_text(part.value if isinstance(part, ast.FormattedValue) else part, constants)
            for part in node.values
        )
    if isinstance(node, ast.Call) and ast.unparse(node.func) == "prefix_message":
        return "".join(_expression_to_message_text(argument, constants) for argument in node.args)
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add):
        return _expression_to_message_text(node.left, constants) + _expression_to_message_text(node.right, constants)
    return RUNTIME_VALUE_PLACEHOLDER


if __name__ == "__main__":
    sys.stdout.write(render_page(yaml.safe_load(ERROR_FIXES_PATH.read_text(encoding="utf-8"))))
