"""Dry-run checks of a row against what earlier steps have declared: its dependencies and its service's reads."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from robot import result, running

from sage_apps.dependencies.definition import Dependency
from sage_apps.judge.writes import WRITE_PROMISE_PHRASES
from sage_apps.services.request_mix import RequestMix
from sage_apps.spec.files import create_archive
from sage_apps.spec.job import Job
from sage_apps.spec.service import Service
from sage_harness.vocabulary.choices import format_suggestion
from sage_harness.vocabulary.target import Target

_DECLARING_KEYWORDS = {
    "service_should_survive": ("serve_application",),
    "job_should_survive": ("submit_job",),
    "application_should_survive_random_faults": ("submit_job", "serve_application"),
}
"""Maps a keyword to those of which one must precede it."""


@dataclass(frozen=True)
class _Declarations:
    """``knows_dependencies`` is false after starting one whose arguments are known only in a real run."""

    dependencies: frozenset[str] = frozenset()
    requests: RequestMix | None = None
    keywords: frozenset[str] = frozenset()
    knows_dependencies: bool = True


class DeclarationListener:
    """Tracks what the current test and its suites' setups have declared."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        self._scopes = [_Declarations()]

    def start_suite(self, _: running.TestSuite, __: result.TestSuite) -> None:
        self._scopes.append(self._scopes[-1])

    def end_suite(self, _: running.TestSuite, __: result.TestSuite) -> None:
        # A suite that imports the library was started before this listener existed.
        self._scopes = self._scopes[:-1] or [_Declarations()]

    def start_test(self, _: running.TestCase, __: result.TestCase) -> None:
        self._scopes.append(self._scopes[-1])

    def end_test(self, _: running.TestCase, __: result.TestCase) -> None:
        self._scopes.pop()

    @property
    def requests(self) -> RequestMix | None:
        """The requests of the current service, if they are known."""
        return self._scopes[-1].requests

    def record_keyword(self, name: str, *, is_read: bool) -> None:
        """Record a call. If its arguments could not be read, stop checking against what this keyword declares."""
        if name == "the_job_runs_quietly":  # its job outlives the test
            self._scopes = [replace(scope, keywords=scope.keywords | {"submit_job"}) for scope in self._scopes]
        scope = self._scopes[-1]
        self._scopes[-1] = replace(
            scope,
            keywords=scope.keywords | {name},
            knows_dependencies=scope.knows_dependencies and (is_read or name != "start_dependency"),
            requests=None if name in {"serve_application", "submit_job"} and not is_read else scope.requests,
        )

    def allow_any_application(self) -> None:
        """Record a step that a dry run cannot look into, and that may start a job or a service."""
        scope = self._scopes[-1]
        self._scopes[-1] = replace(scope, keywords=scope.keywords | {"serve_application", "submit_job"})

    def require_application(self, name: str) -> None:
        """Raise ValueError if this keyword needs a job or service that no earlier step starts."""
        if (needed := _DECLARING_KEYWORDS.get(name)) and self._scopes[-1].keywords.isdisjoint(needed):
            names = " or ".join(f"'{one.replace('_', ' ').title()}'" for one in needed)
            raise ValueError(
                f"there is no {name.partition('_')[0]}; use {names} first, in this test or the suite's setup"
            )

    def check_step(self, arguments: Mapping[str, Any], declaration: object) -> None:
        """Record what a step declares, and check what it uses. Raises ValueError for something undeclared.

        ``declaration`` is what the step's own argument check has returned.
        """
        scope = self._scopes[-1]
        match declaration:
            case Dependency(name=name):
                self._scopes[-1] = replace(scope, dependencies=scope.dependencies | {name})
            case (Service(sources=sources), RequestMix() as requests):
                self._scopes[-1] = replace(scope, requests=requests)
                create_archive(sources.path, mounts=sources.mounts)  # raises if the files are too large
            case Job(sources=sources):
                self._scopes[-1] = replace(scope, requests=None)
                create_archive(sources.path, mounts=sources.mounts)
        for name in Target(arguments.get("target", "")).dependencies:
            if scope.knows_dependencies and name not in scope.dependencies:
                hint = format_suggestion(name, scope.dependencies)
                raise ValueError(f"unknown dependency '{name}'{hint} Use 'Start Dependency' first")
        if not scope.requests:
            return
        for promise in arguments.get("should", ()):
            if str(promise) in WRITE_PROMISE_PHRASES and not scope.requests.templates_with_read_back:
                raise ValueError(f"'{promise}' cannot be checked, because the service has no read_back=; add one")
            if request_name := getattr(promise, "request_name", ""):
                scope.requests.check_request_name(request_name)
