"""Print the public Python API as a page in Markdown, from its signatures and docstrings.

Signatures are read from the source code, which has the annotations as written, and the docstrings of fields.
usage: python scripts/list_api.py >docs/python-api.md
"""

from __future__ import annotations

import ast
import importlib
import inspect
import re
import sys
import textwrap
from collections.abc import Iterator
from enum import Enum
from functools import cache
from itertools import pairwise

PUBLIC_PACKAGES = ("sage_cluster", "sage_lab", "sage_lab.faults")
SHOWN_MEMBERS_BY_CLASS = {"ClusterContext": ("of", "close")}
"""The members that users call, for classes whose other members serve only the package itself."""
HIDDEN_LAST_ARGUMENTS = {"ClusterContext.of": "pool"}
"""Optional last arguments that only this project's tests pass."""
PAGE_INTRODUCTION = """\
# Python API

`make docs` generates this page from the [public names](upgrading.md#what-is-public) of
[`sage_cluster`](#sage_cluster), [`sage_lab`](#sage_lab) and [`sage_lab.faults`](#sage_labfaults).
For examples, see [cluster.md](cluster.md#python-api) and the [pytest fixtures](python-api.md#pytest)."""


@cache
def _parse_definitions(module: str) -> dict[str, ast.ClassDef | ast.FunctionDef]:
    tree = ast.parse(inspect.getsource(sys.modules[module]))
    return {node.name: node for node in tree.body if isinstance(node, ast.ClassDef | ast.FunctionDef)}


def _to_markdown(docstring: str | None) -> str:
    return inspect.cleandoc(docstring or "").replace("``", "`").replace("\n::\n", "")


def _format_list_item(declaration: str, docstring: str | None = None) -> str:
    text = textwrap.indent(_to_markdown(docstring), "  ")
    return f"- `{declaration}`<br>\n{text}" if text else f"- `{declaration}`"


def _format_signature(function: ast.FunctionDef, class_name: str = "") -> str:
    """Format a function's signature, or a property's name and type.

    ``class_name`` is shown in place of ``__init__``, and as a prefix of class methods and static methods.
    """
    decorators = {ast.unparse(decorator).rpartition(".")[2] for decorator in function.decorator_list}
    arguments = re.sub(r"^(self|cls)\b(, )?", "", ast.unparse(function.args))
    if hidden_argument := HIDDEN_LAST_ARGUMENTS.get(f"{class_name}.{function.name}"):
        arguments = arguments.partition(f", {hidden_argument}:")[0]
    return_type = ast.unparse(function.returns) if function.returns else "None"
    if function.name == "__init__":
        return f"{class_name}({arguments})"
    if decorators & {"property", "cached_property"}:
        return f"{function.name}: {return_type}"
    if "contextmanager" in decorators:
        return_type = return_type.replace("Iterator", "ContextManager", 1)
    class_prefix = f"{class_name}." if decorators & {"classmethod", "staticmethod"} else ""
    return f"{class_prefix}{function.name}({arguments}) -> {return_type}"


def _find_public_attributes(constructor: ast.FunctionDef) -> list[str]:
    """Return the names of the public attributes that a constructor sets."""
    assigned_names = [
        node.attr
        for node in ast.walk(constructor)
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self"
    ]
    return sorted({name for name in assigned_names if not name.startswith("_")})


def _format_members(cls: type) -> Iterator[tuple[str, str]]:
    """Yield the name and the Markdown list item of each field and method of a class.

    Inherited members come last.
    """
    for base in cls.__mro__:
        if not base.__module__.startswith("sage_"):
            continue
        for node, following_statement in pairwise([*_parse_definitions(base.__module__)[base.__name__].body, None]):
            if isinstance(node, ast.AnnAssign):
                docstring = (
                    ast.literal_eval(following_statement.value) if isinstance(following_statement, ast.Expr) else None
                )
                yield ast.unparse(node.target), _format_list_item(ast.unparse(node), docstring)
            elif isinstance(node, ast.FunctionDef):
                list_item = _format_list_item(_format_signature(node, cls.__name__), ast.get_docstring(node))
                if node.name == "__init__" and (attributes := _find_public_attributes(node)):
                    list_item += "\n- Attributes: " + ", ".join(f"`{name}`" for name in attributes)
                yield node.name, list_item


def _format_class(cls: type) -> Iterator[str]:
    yield _to_markdown(cls.__doc__)
    if issubclass(cls, Enum):
        yield ", ".join(f"`{member.name}`" for member in cls)
        return
    if issubclass(cls, Exception):
        yield "Subclass of " + " and ".join(f"`{base.__name__}`" for base in cls.__bases__) + "."
        if cls.__bases__[0].__module__.startswith(PUBLIC_PACKAGES):
            return  # its members are listed with the package's base error
    list_item_by_member: dict[str, str] = {}
    for name, item in _format_members(cls):
        if name == "__init__" or not name.startswith("_"):
            list_item_by_member.setdefault(name, item)
    shown_members = SHOWN_MEMBERS_BY_CLASS.get(cls.__name__, list_item_by_member)
    yield "\n".join(list_item_by_member[name] for name in shown_members)


def _format_api_entry(name: str, value: object) -> Iterator[str]:
    yield f"### {name}"
    if isinstance(value, type):
        yield from _format_class(value)
    elif callable(value):
        function = _parse_definitions(value.__module__)[name]
        if isinstance(function, ast.FunctionDef):
            yield f"`{_format_signature(function)}`"
        yield _to_markdown(value.__doc__)
    else:
        yield f"`{name} = {value!r}`"


def render_page() -> str:
    """Return the API reference page as Markdown."""
    parts = [PAGE_INTRODUCTION]
    for package in map(importlib.import_module, PUBLIC_PACKAGES):
        parts += [f"## {package.__name__}", _to_markdown(package.__doc__)]
        for name in sorted(package.__all__, key=lambda name: (name.endswith("Error"), name)):
            parts += _format_api_entry(name, getattr(package, name))
    return "\n\n".join(filter(None, parts)) + "\n"


if __name__ == "__main__":
    sys.stdout.write(render_page())
