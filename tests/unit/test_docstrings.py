"""A public function names the errors that it raises itself: in its docstring, or in that of the method it overrides."""

from __future__ import annotations

import ast
import builtins
import importlib
import inspect
import pkgutil
import textwrap
import typing
from collections.abc import Callable, Iterator
from types import ModuleType

import pytest

import sage_apps
import sage_cli
import sage_cluster
import sage_harness
import sage_lab
import sage_results
import sage_test
import SageLibrary

Function = Callable[..., typing.Any]
FOR_TESTERS = (
    "SageLibrary.keywords",
    "SageLibrary.selftest.keywords",
    "SageLibrary.component",
    "SageLibrary.chinese",
    "SageLibrary.translation.readers",
)  # their documentation says nothing of Python
NOT_ERRORS = (
    "GapError",
    "WrittenSkip",
    "SystemExit",
    "KeyboardInterrupt",
)  # they end a test or a command, as they should


def modules() -> Iterator[ModuleType]:
    for package in (sage_cli, sage_cluster, sage_lab, sage_results, sage_test, SageLibrary, sage_apps, sage_harness):
        for found in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not found.name.endswith("__main__") and not found.name.startswith(FOR_TESTERS):
                yield importlib.import_module(found.name)


def functions(module: ModuleType) -> Iterator[tuple[type | None, Function]]:
    """The public functions and methods that are written in a module, with the class of a method."""
    for name, member in vars(module).items():
        if name.startswith("_") or getattr(member, "__module__", None) != module.__name__:
            continue
        if inspect.isfunction(member):
            yield None, member
        elif inspect.isclass(member):
            for attribute, method in vars(member).items():
                plain = getattr(method, "fget", None) or getattr(method, "__func__", method)
                if not attribute.startswith("_") and inspect.isfunction(plain):
                    yield member, plain


def raised(owner: type | None, function: Function) -> Iterator[type]:
    """The types of error that stand behind ``raise`` in a function, also where another function makes them."""
    tree = ast.parse(textwrap.dedent(inspect.getsource(function)))
    for node in ast.walk(tree):
        if not isinstance(node, ast.Raise) or not isinstance(node.exc, ast.Call):
            continue
        made = node.exc.func
        if isinstance(made, ast.Attribute) and isinstance(made.value, ast.Name) and made.value.id == "self":
            found = getattr(owner, made.attr, None)
        else:
            known = {**vars(builtins), **inspect.unwrap(function).__globals__}
            found = known.get(made.id) if isinstance(made, ast.Name) else None
        if inspect.isfunction(found):
            found = typing.get_type_hints(found).get("return")
        if inspect.isclass(found) and issubclass(found, BaseException) and found.__name__ not in NOT_ERRORS:
            yield found


def documented(owner: type | None, function: Function) -> str:
    overridden = [getattr(base, function.__name__, None) for base in (owner.__mro__ if owner else ())]
    return " ".join(filter(None, (inspect.getdoc(each) for each in (function, *overridden))))


@pytest.mark.slow
def test_a_function_names_the_errors_that_it_raises() -> None:
    silent = [
        f"{module.__name__}.{function.__qualname__}: {error.__name__}"
        for module in modules()
        for owner, function in functions(module)
        for error in raised(owner, function)
        if not any(base.__name__ in documented(owner, function) for base in error.__mro__[:-3])
    ]
    assert not silent, "\n".join(silent)
