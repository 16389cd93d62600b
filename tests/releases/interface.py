"""The public interface of the code that this Python imports, and how one breaks another.

As a program it prints the interface as JSON: ``python interface.py ROOT``, with a checkout's root.
"""

from __future__ import annotations

import enum
import importlib
import inspect
import json
import re
import sys
import tempfile
import tomllib
import warnings
from pathlib import Path

import click
from robot.libdocpkg import LibraryDocumentation

PUBLIC_NAMES = tomllib.loads((Path(__file__).parents[2] / "scripts/public_names.toml").read_text())
NO_CALL = "-"
"""In place of the parameters of what is not called. Those are written ``a b= *rest c d= **more``."""


def describe(root: Path, also=()) -> dict[str, str]:
    """Each public thing by a name that says what it is, with its parameters; ``also`` are names to look for."""
    paths = {f"{package}:{name}" for package, names in PUBLIC_NAMES["api"].items() for name in names}
    paths |= {name.split()[1].partition("/")[0] for name in also if name.startswith("python ")}
    project = tomllib.loads((root / "pyproject.toml").read_text())["project"]
    found = {}
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        for path in paths:
            found |= _python(f"python {path}", _resolve(path))
    for name, target in project["scripts"].items():
        found |= _commands(name, _group(target))
    for source in ("SageLibrary", "SageLibrary.chinese.Chinese", *root.glob("resources/**/*.resource")):
        for keyword in LibraryDocumentation(str(source)).keywords:
            found[f"keyword {re.sub(r'[$][{].*?[}]+', '${}', keyword.name).lower()}"] = _of_keyword(keyword)
    names = [f"key {key}" for key in _keys()] + [f"extra {extra}" for extra in project["optional-dependencies"]]
    names += [f"make {target}" for target in re.findall(r"^([a-z-]+):", (root / "Makefile").read_text(), re.MULTILINE)]
    for kind in importlib.import_module("sage_lab.faults").catalogue():
        names += [f"fault {kind.name}", *(f"fault {kind.name} {option.name}" for option in kind.options)]
    return dict(sorted((found | dict.fromkeys(names, NO_CALL)).items()))


def breaks(old: dict[str, str], new: dict[str, str]) -> list[str]:
    """The names of ``old`` that are gone in ``new``, or that refuse or misread a call that was right."""
    return [name for name, was in old.items() if name not in new or not _accepts(new[name], was)]


def _accepts(now: str, was: str) -> bool:
    if NO_CALL in (was, now):
        return was == NO_CALL
    (old_positional, old_named), (positional, named) = _parse(was), _parse(now)
    old, new = old_positional | old_named, positional | named
    is_in_order = list(positional)[: len(old_positional)] == list(old_positional)
    if "**" in now:  # it may take former names for today's, so only those that it still has can have moved
        places = list(positional)
        is_in_order = len(places) >= len(old_positional) and all(
            places.index(name) == place for place, name in enumerate(old_positional) if name in positional
        )
    lost = [name for name in old if name not in new and "**" not in now]
    needed = [name for name, is_optional in new.items() if not is_optional and old.get(name, "**" not in now)]
    return is_in_order and not lost and not needed and all(star in now for star in re.findall(r"\*+(?=\w)", was))


def _parse(parameters: str) -> tuple[dict[str, bool], dict[str, bool]]:
    """Whether each is optional: the positional ones, and those that need their name."""
    parts = [*re.split(r"(?<!\*)\*(?!\*)\w*", re.sub(r"\*\*\w+", "", parameters)), ""]
    return tuple({word.rstrip("="): word.endswith("=") for word in part.split()} for part in parts[:2])


def _written(parameters) -> str:
    """Of (name, kind, whether it is optional), the kinds as `inspect` or Robot Framework call them."""
    words = []
    for name, kind, is_optional in parameters:
        if kind in {"KEYWORD_ONLY", "NAMED_ONLY"} and not any(word.startswith("*") for word in words):
            words.append("*")
        star = {"VAR_POSITIONAL": "*", "VAR_KEYWORD": "**", "VAR_NAMED": "**"}.get(kind, "")
        words.append(f"{star}{name}{'=' if is_optional and not star else ''}")
    return " ".join(words)


def _of_function(function) -> str:
    try:
        parameters = inspect.signature(function).parameters.values()
    except (TypeError, ValueError):
        return NO_CALL
    return _written((one.name, one.kind.name, one.default is not one.empty) for one in parameters if one.name != "self")


def _of_keyword(keyword) -> str:
    return _written((one.name, one.kind, not one.required) for one in keyword.args if "MARKER" not in one.kind)


def _resolve(path: str):
    module, _, name = path.partition(":")
    return getattr(importlib.import_module(module), name, None)


def _python(name: str, thing) -> dict[str, str]:
    if thing is None:
        return {}
    if not inspect.isclass(thing):
        return {name: _of_function(thing) if callable(thing) else NO_CALL}
    if issubclass(thing, enum.Enum):
        return dict.fromkeys((name, *(f"{name}/{member}" for member in thing.__members__)), NO_CALL)
    found = {name: _of_function(thing)}
    for owner in (one for one in thing.__mro__ if one.__module__.startswith("sage_")):
        for member in {*vars(owner), *inspect.get_annotations(owner)}:
            if not member.startswith("_"):
                value = getattr(thing, member, None)
                found[f"{name}/{member}"] = _of_function(value) if inspect.isroutine(value) else NO_CALL
    return found


def _group(target: str) -> click.Group:
    """An entry point's commands; where it is a function, it runs the group ``commands`` beside it."""
    found = _resolve(target)
    return found if isinstance(found, click.Group) else _resolve(f"{target.partition(':')[0]}:commands")


def _commands(name: str, command: click.Command) -> dict[str, str]:
    options = [one for one in command.params if isinstance(one, click.Option)]
    found = {f"command {name} {flag}": NO_CALL for one in options for flag in (*one.opts, *one.secondary_opts)}
    found[f"command {name}"] = NO_CALL
    if isinstance(command, click.Group):
        context = click.Context(command)
        for word in command.list_commands(context):
            found |= _commands(f"{name} {word}", command.get_command(context, word))
    return found


def _keys() -> list[str]:
    """Of the configuration, with the former names that are still read."""
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        file.write("{}\n")
        file.flush()
        config = _resolve("sage_cluster:ConfigManager")(file.name).load()
    keys = []
    for section, value in config:
        fields = getattr(type(value), "model_fields", {})
        aliases = [alias for field in fields.values() for alias in getattr(field.validation_alias, "choices", ())]
        keys += [section, *(f"{section}.{key}" for key in (*fields, *aliases))]
    return keys


if __name__ == "__main__":
    sys.stdout.write(json.dumps(describe(Path(sys.argv[1])), indent=0, ensure_ascii=False) + "\n")
