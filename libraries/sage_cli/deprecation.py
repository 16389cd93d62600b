"""Helpers that keep deprecated names and arguments working, and warn about their use."""

from __future__ import annotations

import functools
import inspect
import warnings
from collections.abc import Callable
from pkgutil import resolve_name
from typing import Any, ParamSpec, TypeVar

Parameters = ParamSpec("Parameters")
Result = TypeVar("Result")
ClassT = TypeVar("ClassT", bound=type)
ArgumentConverter = Callable[[list[Any], dict[str, Any]], None]
"""A function that converts deprecated arguments to the current signature by modifying args and kwargs in place."""


def warn_deprecated(deprecated_name: str, replacement: str, *, stack_depth: int = 1) -> None:
    """Issue a DeprecationWarning that recommends ``replacement`` instead of ``deprecated_name``.

    ``stack_depth`` selects the source line that the warning shows: 0 is the caller, and 1 is the caller's caller.
    """
    warnings.warn(f"{deprecated_name} is deprecated: use {replacement}", DeprecationWarning, stacklevel=2 + stack_depth)


class DeprecatedAlias:
    """A class attribute that stands for a renamed method, property or field, and warns when it is read."""

    def __init__(self, current_name: str) -> None:
        self._current_name = self._former_name = current_name

    def __set_name__(self, _owner: type, name: str) -> None:
        self._former_name = name

    def __get__(self, instance: object, owner: type) -> Any:  # noqa: ANN401 - whatever the current attribute is
        if instance is None:  # Tools inspect classes, so that must not warn. A field may exist on instances only.
            return getattr(owner, self._current_name, self)
        warn_deprecated(f"{owner.__name__}.{self._former_name}", self._current_name)
        return getattr(instance, self._current_name)


def accept_deprecated_positional(
    *parameter_names: str,
) -> Callable[[Callable[Parameters, Result]], Callable[Parameters, Result]]:
    """Return a decorator that lets old callers pass keyword-only arguments by position, with a warning.

    ``parameter_names`` lists these arguments in order. They come after the function's regular positional arguments.
    """

    def decorate(function: Callable[Parameters, Result]) -> Callable[Parameters, Result]:
        signature = inspect.signature(function)
        parameters = signature.parameters
        positional_parameters = [
            parameter for parameter in parameters.values() if parameter.kind is parameter.POSITIONAL_OR_KEYWORD
        ]
        formerly_positional_parameters = [
            parameters[name].replace(kind=inspect.Parameter.POSITIONAL_OR_KEYWORD) for name in parameter_names
        ]
        keyword_only_parameters = [
            parameter
            for parameter in parameters.values()
            if parameter.kind is parameter.KEYWORD_ONLY and parameter.name not in parameter_names
        ]
        legacy_signature = signature.replace(
            parameters=[*positional_parameters, *formerly_positional_parameters, *keyword_only_parameters]
        )

        @functools.wraps(function)
        def wrapper(*args: Any, **kwargs: Any) -> Result:  # noqa: ANN401 - the function's own
            if len(args) > len(positional_parameters):
                legacy_signature.bind(*args, **kwargs)  # raises TypeError for extra or duplicate arguments
                kwargs_passed_by_position = dict(zip(parameter_names, args[len(positional_parameters) :], strict=False))
                warn_deprecated(
                    f"passing {', '.join(kwargs_passed_by_position)} to {function.__qualname__} by position",
                    "keyword arguments",
                )
                args, kwargs = args[: len(positional_parameters)], kwargs | kwargs_passed_by_position
            return function(*args, **kwargs)

        wrapper.__signature__ = legacy_signature  # type: ignore[attr-defined]
        return wrapper

    return decorate


def accept_deprecated_arguments(
    convert_arguments: ArgumentConverter, *, optional_parameter: str = ""
) -> Callable[[ClassT], ClassT]:
    """Return a class decorator that makes the constructor accept deprecated arguments.

    ``convert_arguments(args, kwargs)`` is called before the constructor, and must replace the deprecated arguments in
    place.

    If a deprecated argument can take the place of a required parameter, pass that parameter's name as
    ``optional_parameter``. `inspect.signature` then shows the parameter as optional, so that old calls still match the
    signature.
    """

    def decorate(cls: ClassT) -> ClassT:
        original_init = cls.__init__  # type: ignore[misc]

        @functools.wraps(original_init)
        def wrapper(self: object, *args: Any, **kwargs: Any) -> None:  # noqa: ANN401 - the class's own
            positional_args = list(args)
            convert_arguments(positional_args, kwargs)
            original_init(self, *positional_args, **kwargs)

        signature = inspect.signature(original_init)
        var_keyword_parameter = inspect.Parameter("former", inspect.Parameter.VAR_KEYWORD)
        parameters = [
            parameter.replace(default=None) if parameter.name == optional_parameter else parameter
            for parameter in signature.parameters.values()
        ]
        # A signature may have only one **parameter.
        if all(parameter.kind is not var_keyword_parameter.kind for parameter in parameters):
            parameters.append(var_keyword_parameter)
        wrapper.__signature__ = signature.replace(parameters=parameters)  # type: ignore[attr-defined]
        cls.__init__ = wrapper  # type: ignore[misc]
        return cls

    return decorate


def rename_deprecated_kwargs(kwargs: dict[str, Any], **new_name_by_old: str) -> None:
    """Rename deprecated keys of ``kwargs`` in place, with a warning. Pass each renaming as ``old="new"``.

    Call this from the ``convert_arguments`` function of `accept_deprecated_arguments`.
    """
    for old_name, new_name in new_name_by_old.items():
        if old_name in kwargs and new_name not in kwargs:
            warn_deprecated(f"the argument {old_name}", new_name, stack_depth=3)
            kwargs[new_name] = kwargs.pop(old_name)


def resolve_deprecated_name(deprecated_name: str, new_location: str) -> object:
    """Warn that a name is deprecated, and return the object that replaces it.

    ``new_location`` has the form ``module:name``. Call this from a module's ``__getattr__``.
    """
    warn_deprecated(deprecated_name, new_location.replace(":", "."), stack_depth=2)
    return resolve_name(new_location)
