"""Follows variables through a dry run, in which Robot neither assigns them nor passes them to keywords."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from robot import running
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.libraries.BuiltIn import BuiltIn

from SageLibrary.checker.dry_run_arguments import TYPO_SIMILARITY_THRESHOLD

_VARIABLE_PATTERN = re.compile(r"(?<!\\)[$@&]\{([^\W\d][\w ]*)")
_SETTER_PATTERN = re.compile(r"Set (Local|Test|Task|Suite|Global) Variable")
_EXIT_PATTERN = re.compile(r"(return from keyword|skip|pass execution|(exit|continue) for loop)( if)?", re.IGNORECASE)
_AUTOMATIC_NAMES = {"empty", "true", "false", "none", "null", "curdir"}


@dataclass
class _Frame:
    """The local variables of a test or keyword. ``origin`` is the step in which the ``values`` are written."""

    origin: running.Keyword | None = None
    values: dict[str, object] = field(default_factory=dict)
    names: set[str] = field(default_factory=set)


class VariableTracker:
    """Knows which variables a real run would have at a step, and the values that need no run."""

    def __init__(self) -> None:
        self._frames = [_Frame()]
        self._shared_names: set[str] = set()
        self._optional_names: set[str] = set()
        self._has_imported_variables = False

    def start_test(self) -> None:
        self._frames = [_Frame()]

    def enter_keyword(self, step: running.Keyword, keyword: running.UserKeyword) -> None:
        """Begin a user keyword, with the arguments that ``step`` gives it."""
        spec = keyword.args
        names = [*spec.argument_names, *(keyword.embedded.args if keyword.embedded else ())]
        frame = _Frame(self.find_origin(step), names=set(map(_normalise, names)))
        for scope in self.list_scopes(step)[:1] if step.args and not keyword.embedded else ():
            with suppress(DataError, ValueError):
                args, named = spec.resolve(step.args, step.named_args, scope)
                values = {name: scope.replace_scalar(text, ignore_errors=True) for name, text in spec.defaults.items()}
                values = {name: value for name, value in values.items() if not _list_names([value])}
                values |= dict(zip(spec.positional, args, strict=False))
                values |= {name: value for name, value in named if name in spec.named}
                if spec.var_positional:
                    values[spec.var_positional] = list(args[len(spec.positional) :])
                if spec.var_named:
                    values[spec.var_named] = {name: value for name, value in named if name not in spec.named}
                frame.values = {_normalise(name): value for name, value in values.items()}
        self._frames.append(frame)

    def leave_keyword(self) -> None:
        self._frames = self._frames[:-1] or [_Frame()]  # the keyword may have imported this library

    def observe(self, item: object, keyword_name: str = "") -> None:
        """Record the variables that a step or control structure sets."""
        frame, assigned = self._frames[-1], getattr(item, "assign", None) or ()
        names = set(map(_normalise, [assigned] if isinstance(assigned, str) else assigned))
        first_names = {_normalise(str(cell)) for cell in getattr(item, "args", ())[:1]}
        if isinstance(item, running.Var):
            first_names = {_normalise(item.name)}
        if isinstance(item, running.Var) or _SETTER_PATTERN.fullmatch(keyword_name):
            names |= first_names
            if "local" not in (keyword_name or getattr(item, "scope", "") or "local").lower():
                self._shared_names |= first_names
        elif keyword_name in {"Get Variable Value", "Variable Should Exist"}:
            self._optional_names |= first_names
        self._has_imported_variables |= keyword_name == "Import Variables"
        value = self._evaluate(item) if isinstance(item, running.Var) else None
        frame.names |= names
        # After a possible exit, the later steps may never see these values.
        may_exit = isinstance(item, running.Return | running.Break | running.Continue)
        for name in list(frame.values) if may_exit or _EXIT_PATTERN.fullmatch(keyword_name) else names:
            frame.values.pop(name, None)
        if value is not None:
            frame.values |= dict.fromkeys(first_names, value)

    def uses_own_values(self, step: running.Keyword) -> bool:
        """Return whether a step has values that its test or keyword sets, and that no run can replace."""
        return bool(_list_names(step.args) & self._frames[-1].names)

    def _evaluate(self, item: running.Var) -> object:
        """Return the value of an unconditional VAR with one text or a list, or None if only a real run knows it."""
        frame = self._frames[-1]
        unknown = _list_names(item.value) & ((frame.names | self._shared_names) - frame.values.keys())
        if unknown or not isinstance(item.parent, running.TestCase | running.UserKeyword) or ":" in item.name:
            return None
        scope = _extend(BuiltIn()._variables.current, frame.values.items())
        with suppress(DataError):
            if item.name.startswith("@"):
                return scope.replace_list(item.value)
            if item.name.startswith("$") and len(item.value) == 1:
                return scope.replace_scalar(item.value[0])
        return None

    def find_origin(self, step: running.Keyword) -> running.Keyword:
        """Return the step in which the values of this one are written: itself, or a caller."""
        frame = self._frames[-1]
        cells = [*step.args, *(loop.values if (loop := _find_loop(step)) and _list_names(step.args) else ())]
        return frame.origin if frame.origin and _list_names(cells) & frame.values.keys() else step

    def list_scopes(self, step: running.Keyword) -> list[Any]:
        """Return Robot's variables for each time that the step runs, or nothing if only a real run knows them."""
        frame, loop, used = self._frames[-1], _find_loop(step), _list_names(step.args)
        current, changing = BuiltIn()._variables.current, frame.names | self._shared_names
        if not used & changing:
            return [current]
        # A condition may keep these values from the step.
        owner = (loop or step).parent
        if not isinstance(owner, running.TestCase | running.UserKeyword) or not owner.lineno:
            return []
        loop_names = list(map(_normalise, loop.assign)) if loop else []
        if ((used - set(loop_names)) | _list_names(loop.values if loop else ())) & (changing - frame.values.keys()):
            return []
        scope = _extend(current, frame.values.items())
        try:
            rounds = _list_rounds(loop, scope) if loop else [()]
            return [_extend(scope, zip(loop_names, values, strict=True)) for values in rounds]
        except (DataError, ValueError):
            return []

    def describe_unknown(self, cells: Iterable[object]) -> Iterator[str]:
        """Yield a warning for each variable in the cells that nothing has defined."""
        names = [name for cell in cells for name in re.findall(rf"{_VARIABLE_PATTERN.pattern}[}}.\[]", str(cell))]
        assigned = self._frames[-1].names | self._shared_names | self._optional_names | _AUTOMATIC_NAMES
        for name in () if self._has_imported_variables else names:
            defined = BuiltIn()._variables.current.store.data
            if _normalise(name) in assigned or name in defined:
                continue
            known = {_normalise(other): other for other in (*assigned, *defined)}
            if _normalise(name) not in known:
                similar = difflib.get_close_matches(_normalise(name), known, n=1, cutoff=TYPO_SIMILARITY_THRESHOLD)
                hint = f"; did you mean '{known[similar[0]]}'?" if similar else "."
                yield f"unknown variable '{name}'{hint} Define it, or give it with --variable"


def _normalise(variable: str) -> str:
    """Return the comparable name in a text such as ``${My Name: int}=`` or ``$my_name``."""
    return re.sub(r"[ _]|[^\w ].*", "", variable.lstrip("\\$@&{")).lower()


def _list_names(cells: Iterable[object]) -> set[str]:
    return {_normalise(name) for cell in cells for name in _VARIABLE_PATTERN.findall(str(cell))}


def _find_loop(step: running.Keyword) -> running.For | None:
    """Return the plain FOR loop that the step is directly in, unless that loop assigns variables or may end early."""
    loop = step.parent.parent if isinstance(step.parent, running.ForIteration) else step.parent
    if not isinstance(loop, running.For) or loop.flavor != "IN":
        return None
    is_plain = all(
        isinstance(item, running.Keyword) and not item.assign and not _EXIT_PATTERN.fullmatch(item.name or "")
        for item in loop.body
    )
    return loop if is_plain else None


def _list_rounds(loop: running.For, scope: Any) -> list[Any]:  # noqa: ANN401 - Robot has no public type for variables
    if all(cell.startswith("&{") for cell in loop.values):
        return [pair for cell in loop.values for pair in scope.replace_scalar(cell).items()]
    values, width = scope.replace_list(loop.values), len(loop.assign)
    return [values[start : start + width] for start in range(0, len(values), width)]


def _extend(scope: Any, values: Iterable[tuple[str, object]]) -> Any:  # noqa: ANN401 - as above
    scope = scope.copy()
    for name, value in values:
        scope.store.add(name, value, decorated=False)
    return scope
