"""Compatibility with the API of earlier releases. Each deprecated use issues a warning that names its replacement."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from pkgutil import resolve_name
from typing import Any

from sage_cli.deprecation import DeprecatedAlias, rename_deprecated_kwargs, warn_deprecated

_RESOURCES_ARGUMENT_INDEX = 12
"""The number of NodeStatus fields before ``resources``."""


def convert_cluster_manager_args(args: list[Any], kwargs: dict[str, Any]) -> None:
    """Convert the deprecated ``pool`` and ``operations`` arguments of ClusterManager to a ``context`` argument."""
    if kwargs.keys() & {"pool", "operations"}:
        _convert_to_context(args, kwargs)


def convert_sub_manager_args(args: list[Any], kwargs: dict[str, Any]) -> None:
    """Convert the deprecated ``pool``, ``operations`` and ``report`` arguments to a ``context`` argument.

    This applies to the managers other than ClusterManager, such as HeadManager.
    """
    if kwargs.keys() & {"pool", "operations", "report"}:
        _convert_to_context(args, kwargs)


def convert_cluster_status_arguments(_: list[Any], kwargs: dict[str, Any]) -> None:
    """Accept the former names of two ClusterStatus fields."""
    rename_deprecated_kwargs(kwargs, strangers="unknown_nodes", troubles="incidents")


def convert_node_status_arguments(args: list[Any], _: dict[str, Any]) -> None:
    """Insert an empty ``resources`` argument if a positional call of NodeStatus leaves it out.

    ``resources`` was added between the fields ``ports`` and ``load``. Older code therefore passes ``load`` in the
    position that now belongs to ``resources``.
    """
    if len(args) > _RESOURCES_ARGUMENT_INDEX and not isinstance(args[_RESOURCES_ARGUMENT_INDEX], Mapping):
        warn_deprecated("passing load to NodeStatus by position", "keyword arguments", stack_depth=2)
        args.insert(_RESOURCES_ARGUMENT_INDEX, {})


class CallableJournal:
    """A mixin that makes `Journal` callable.

    ``operations.journal`` used to be a method and is now a `Journal` object, so old code still calls it.
    """

    def __call__(self, last: int = 100) -> list[dict[str, Any]]:
        """Return the most recent journal events in chronological order."""
        warn_deprecated("operations.journal(count)", "operations.journal.last(count)")
        events = self.last(last)  # type: ignore[attr-defined]
        return [{**event, "event": "torn"} if event["event"] == "interrupted" else event for event in events]


class FormerWorkConfigNames:
    """The names that `WorkConfig` had in release 0.2.0."""

    is_declared = DeprecatedAlias("has_apps_or_jobs")


class FormerNodePlatformNames:
    """The names that `NodePlatform` had in release 0.2.0."""

    pip_options = DeprecatedAlias("build_pip_options")


class FormerPackageNames:
    """The names that `Package` had in release 0.2.0."""

    with_text = DeprecatedAlias("with_text_file")


class FormerPackageFileNames:
    """The names that `PackageFile` had in release 0.2.0."""

    __slots__ = ()
    packed = DeprecatedAlias("transfer_size")
    deflated = DeprecatedAlias("is_deflated")
    chunks = DeprecatedAlias("iter_chunks")

    @classmethod
    def of(cls, path: str, data: bytes) -> Any:  # noqa: ANN401 - a PackageFile, whose module imports this one
        warn_deprecated("PackageFile.of", "PackageFile.from_bytes")
        return cls.from_bytes(path, data)  # type: ignore[attr-defined]


def _convert_to_context(args: list[Any], kwargs: dict[str, Any]) -> None:
    warn_deprecated(
        "passing pool, operations or report to a manager", "context=, or the parts of one ClusterManager", stack_depth=3
    )
    config_manager = args[0] if args else kwargs.get("config_manager")
    options = {name: value for name in ("pool", "report") if (value := kwargs.pop(name, None))}
    # Resolved by name, since the context imports this module.
    context = resolve_name("sage_cluster.context:ClusterContext").of(config_manager, **options)
    kwargs["context"] = replace(context, operations=kwargs.pop("operations", None) or context.operations)


class FormerSharedConfigNames:
    """The members of `SharedConfig` that release 0.4.0 used to try an environment. The managers use none of them."""

    candidate_environment: str | None = None

    @cached_property
    def resolved_images(self) -> dict[str, Any]:
        return {}

    @contextmanager
    def use_environment(self: Any, name: str) -> Iterator[None]:
        """Deprecated: use `load_for_environment`."""
        warn_deprecated("use_environment", "load_for_environment", stack_depth=2)
        self.candidate_environment = name
        self.load = lambda: self.load_for_environment(name, self.resolved_images.get(name))
        try:
            yield
        finally:
            del self.load, self.candidate_environment


class FormerCoordinatorNames:
    """The flag of `Coordinator` that release 0.4.0 set during a refusal, which is now a RefusedError."""

    is_operation_refused = False
