"""Reads the arguments of a step, and finds repeated and misspelt argument names."""

from __future__ import annotations

import difflib
import re
from functools import lru_cache
from typing import Any

from robot import running

NAMED_ARGUMENT_PATTERN = re.compile(r"([\w -]+?)([=\uff1d])")
TYPO_SIMILARITY_THRESHOLD = 0.75


def describe_argument_names(step: running.Keyword, keyword: running.LibraryKeyword, *, has_step_failed: bool) -> str:
    """Return an error message if an argument's name is repeated or misspelt, or an empty string otherwise."""
    return _describe_repeated_argument(step, keyword) or _describe_misspelt_argument(
        step, keyword, has_step_failed=has_step_failed
    )


def resolve_arguments(
    step: running.Keyword, keyword: running.LibraryKeyword, variables: object
) -> tuple[list[Any], dict[str, Any]]:
    """Return a step's converted arguments. Raises DataError for an unknown variable, and ValueError for a bad value."""
    args, named = keyword.args.resolve(step.args, step.named_args, variables, _get_argument_converters(keyword.owner))
    return list(args), dict(named)


@lru_cache(maxsize=8)
def _get_argument_converters(library: running.TestLibrary) -> Any:  # noqa: ANN401 - Robot has no public type for them
    """Return a library's argument converters.

    The result is cached. Robot rebuilds the converters for each keyword call, which would take most of a dry run's
    time.
    """
    return library.converters


def _describe_repeated_argument(step: running.Keyword, keyword: running.LibraryKeyword) -> str:
    """Return an error message if a named argument is given twice, or an empty string otherwise.

    Robot itself would silently use the last value.
    """
    argument_spec = keyword.args
    given_argument_names = [match[1] for cell in step.args if (match := re.match(r"(\w+)=", str(cell)))]
    for name in given_argument_names:
        if given_argument_names.count(name) > 1 and (argument_spec.var_named or name in argument_spec.named):
            advice = "list several requests in a file, and name it in requests=" if name == "ask" else "remove one"
            return f"the argument '{name}' is given twice; {advice}"
    return ""


def _describe_misspelt_argument(
    step: running.Keyword, keyword: running.LibraryKeyword, *, has_step_failed: bool
) -> str:
    """Return an error message if a ``name=value`` argument has a misspelt name, or an empty string otherwise.

    Robot itself would treat the whole text as a positional argument.
    """
    argument_spec = keyword.args
    names = [*argument_spec.positional_or_named, *argument_spec.named_only]
    for position, cell in enumerate(step.args):
        match = NAMED_ARGUMENT_PATTERN.match(str(cell))
        may_be_positional_value = position < argument_spec.minargs or (
            argument_spec.var_positional and not has_step_failed
        )
        if match and match[2] != "=" and match[1] in names and position >= argument_spec.minargs:
            return f"'{cell}' is not read as the argument '{match[1]}'"
        if (
            match
            and has_step_failed
            and position < argument_spec.minargs
            and _is_misspelling(match[1], names[position])
        ):
            return f"unknown argument '{match[1]}'; did you mean '{names[position]}'?"
        if not match or match[1] in names or may_be_positional_value or argument_spec.var_named:
            continue
        if similar_names := difflib.get_close_matches(
            match[1].lower(), names, n=1, cutoff=0.6 if has_step_failed else TYPO_SIMILARITY_THRESHOLD
        ):
            return f"unknown argument '{match[1]}'; did you mean '{similar_names[0]}'?"
        if has_step_failed and argument_spec.named_only:
            return f"unknown argument '{match[1]}'. Arguments are: {', '.join(names)}"
    return ""


def _is_misspelling(text: str, name: str) -> bool:
    return text != name and difflib.SequenceMatcher(a=name, b=text.lower()).ratio() >= TYPO_SIMILARITY_THRESHOLD
