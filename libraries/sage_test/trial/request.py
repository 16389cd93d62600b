"""The request behind `sage-test try`: an application, its faults and its cluster, parsed once."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Self

from sage_apps.jobs.promise import FINISH_WITHIN_PHRASE
from sage_apps.judge.writes import LOSE_NO_WRITE_PHRASE, SHOW_NO_DUPLICATE_PHRASE, WRITE_PROMISE_PHRASES
from sage_apps.services.request_mix import RequestMix
from sage_apps.spec.job import Job
from sage_apps.spec.secrets import Secrets, refuse_literal_secrets, refuse_secret_in
from sage_apps.spec.service import Service
from sage_harness.vocabulary.choices import normalise_name
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.target import Target
from sage_test.trial.cluster import ClusterOptions, TrialCluster, plan_cluster
from sage_test.trial.discovery import Application, discover_application
from sage_test.trial.release import choose_release
from sage_test.trial.rows import (
    DEFAULT_SERVICE_GUARANTEES,
    FaultTestRow,
    add_service_notice,
    add_timing,
    list_optional_faults,
    make_fault_rows,
)
from sage_test.trial.search import RandomFaultSearch
from sage_test.trial.suite import render_trial_suite


@dataclass(frozen=True)
class ApplicationOptions:
    """The options that become arguments of `Submit Job` or `Serve Application`. An empty one was not given."""

    expect: str = ""
    status: str = ""
    timeout: str = ""
    results: str = ""
    ask: str = ""
    body: str = ""
    body_file: str = ""
    headers: str = ""
    data: str = ""
    field: str = ""
    rate: str = ""
    requests: str = ""
    read_back: str = ""
    expect_upgraded: str = ""

    @property
    def given_service_options(self) -> list[str]:
        """The names of the given options that apply only to a service."""
        job_options = {"expect", "status", "timeout", "results"}
        return [name for name, value in asdict(self).items() if value and name not in job_options]


@dataclass(frozen=True)
class FaultOptions:
    """The options that choose the rows of the table, and what each row checks."""

    faults: Sequence[str] = ()
    target: str = ""
    lasting: str = ""
    should: Sequence[str] = ()
    check: str = ""
    check_during: str = ""
    upgrade: str = ""
    notice: str = ""
    when: str = ""
    times: str = ""

    @property
    def check_commands(self) -> dict[str, str]:
        return {"check": self.check, "check_during": self.check_during}


@dataclass(frozen=True)
class TrialOptions:
    """Everything that the user typed, except where the results go."""

    argv: Sequence[str]
    cluster: ClusterOptions
    working_dir: str = ""
    requirements: Sequence[str] = ()
    env: Sequence[str] = ()
    dependencies: Sequence[str] = ()
    application: ApplicationOptions = field(default_factory=ApplicationOptions)
    faults: FaultOptions = field(default_factory=FaultOptions)
    mounts: Sequence[str] = ()


@dataclass(frozen=True)
class Trial:
    """A validated request to test one application, which renders the suite that does so."""

    options: TrialOptions
    application: Application
    definition: Job | Service
    rows: Sequence[FaultTestRow]
    guarantees: Sequence[str]
    dependency_cells: Sequence[Sequence[str]]
    cluster: TrialCluster

    @classmethod
    def from_options(cls, options: TrialOptions) -> Self:
        """Find the application, and validate the options against it. Raises ValueError."""
        dependency_cells = [shlex.split(text) for text in options.dependencies if text.strip()]
        faults = options.faults
        rows = make_fault_rows(
            faults.faults,
            [cells[0] for cells in dependency_cells],
            target=faults.target,
            duration=faults.lasting,
            upgraded_application=faults.upgrade,
            notice=faults.notice,
        )
        rows = add_timing(rows, faults.when, faults.times)
        service_options = options.application.given_service_options + ["upgrade"] * bool(faults.upgrade)
        is_service = True if service_options else False if options.application.results else None
        application = discover_application(
            options.argv,
            options.working_dir,
            options.requirements,
            is_service=is_service,
            mount=", ".join(options.mounts),
        )
        if application.is_service:
            rows = add_service_notice(rows)
        if (
            inapplicable := ["results"] * bool(options.application.results) + ["times"] * bool(faults.times)
            if application.is_service
            else service_options
        ):
            option = "header" if inapplicable[0] == "headers" else inapplicable[0].replace("_", "-")
            raise ValueError(f"--{option} does not apply to a {application.kind}")
        loses_head = any(Faults(row.fault).always_kills_head(Target(row.target)) for row in rows)
        if loses_head and not application.is_service:
            raise ValueError("a job ends with its head, where its driver runs; choose a fault on a worker")
        definition = _define(application, options)
        release = choose_release(
            definition.manifest, options.cluster, definition.sources.requirements, loses_head=loses_head
        )
        if release.pin:
            application = replace(application, requirements=(*application.requirements, f"ray=={release.pin}"))
            definition = _define(application, options)
        variables = dict(assignment.partition("=")[::2] for assignment in options.env)
        _check_secrets(definition, variables)
        has_time_limit = any(normalise_name(one).startswith(FINISH_WITHIN_PHRASE) for one in options.faults.should)
        cluster = plan_cluster(
            options.cluster,
            variables,
            definition.manifest,
            is_service=application.is_service,
            has_time_limit=has_time_limit,
        )
        cluster.differences[:0] = release.differences
        if release.has_recoverable_gcs:
            cluster.settings["recovery.keep_workers"] = "true"
        options = _add_default_request(definition, options)
        return cls(
            options, application, definition, rows, _choose_guarantees(definition, options), dependency_cells, cluster
        )

    @property
    def rows_by_test_name(self) -> dict[str, FaultTestRow]:
        return {re.sub(r"^Job\b", self.application.kind.title(), row.name): row for row in self.rows}

    def _list_guarantees(self, row: FaultTestRow) -> Sequence[str]:
        """Return a row's promises, without a default one that a default row cannot show on containers.

        Other default rows kill the store's processes, which loses the same writes there.
        """
        faults = self.options.faults
        is_default = not faults.faults and LOSE_NO_WRITE_PHRASE not in map(normalise_name, faults.should)
        may_hit_store = Target(row.target).dependencies or not self.dependency_cells
        if is_default and self.options.cluster.is_default_lab and may_hit_store and Faults(row.fault).silences_node:
            return [promise for promise in self.guarantees if promise != LOSE_NO_WRITE_PHRASE]
        return self.guarantees

    def render_fault_table(self) -> str:
        """Return the suite that has one test for each fault."""
        faults = self.options.faults
        availability = DEFAULT_SERVICE_GUARANTEES if self.application.is_service and not faults.should else ()
        return self.render_suite(
            {
                name: row.to_robot_cells(self._list_guarantees(row), faults.check_commands, availability)
                for name, row in self.rows_by_test_name.items()
            }
        )

    def render_search(self, search: RandomFaultSearch) -> str:
        """Return the suite that searches for a fault."""
        faults = self.options.faults
        arguments = {**faults.check_commands, "upgrade": faults.upgrade}
        return self.render_suite(
            search.build_robot_test_cases(faults.faults, self.guarantees, arguments), search.test_template_keyword
        )

    def render_suite(self, cells_by_test_name: Mapping[str, Sequence[str]], template: str = "") -> str:
        """Return a suite that starts the application, and then runs the given tests."""
        return render_trial_suite(
            self.application.name,
            asdict(self.options.application) | _format_source_arguments(self.application, self.options),
            cells_by_test_name,
            is_service=self.application.is_service,
            cluster=self.cluster,
            dependencies=self.dependency_cells,
            template=template,
            optional_faults=() if template or self.options.faults.faults else list_optional_faults(self.rows),
        )


def _format_source_arguments(application: Application, options: TrialOptions) -> dict[str, str]:
    return {
        "working_dir": application.working_dir,
        "requirements": ", ".join(application.requirements),
        "environment": shlex.join(options.env),
        "mount": ", ".join(options.mounts),
    }


def _define(application: Application, options: TrialOptions) -> Job | Service:
    sources = _format_source_arguments(application, options)
    if application.is_service:
        return Service.from_arguments(application.name, **sources)
    return Job.from_arguments(application.name, status=0, **sources)


def _check_secrets(definition: Job | Service, variables: Mapping[str, str]) -> None:
    """Raise ValueError for a secret that is literal or unset, or that would go into the cluster's configuration."""
    refuse_literal_secrets(variables)
    for group in definition.manifest.groups if definition.manifest else ():
        for name in group.ray_variables:
            refuse_secret_in(name, variables.get(name, ""))
    Secrets.load(definition.sources.environment)


def _add_default_request(definition: Job | Service, options: TrialOptions) -> TrialOptions:
    """Ask for the first route of a Serve config, if the user has named no request and nothing answers at the root."""
    applications = definition.config["applications"] if isinstance(definition, Service) else ()
    routes = list(filter(None, (application.get("route_prefix", "/") for application in applications)))
    if options.application.ask or options.application.requests or not routes or "/" in routes:
        return options
    return replace(options, application=replace(options.application, ask=f"GET {routes[0]}"))


def _choose_guarantees(definition: Job | Service, options: TrialOptions) -> tuple[str, ...]:
    """Return the guarantees to check for the application: the requested ones, followed by any defaults.

    A service gets default write guarantees, such as "lose no write", if its writes can be read back and verified. No
    default is added if the user has already requested a write guarantee.

    Raises ValueError if the service's requests are invalid.
    """
    requested_guarantees = tuple(options.faults.should)
    if isinstance(definition, Job):
        return requested_guarantees
    request_mix = RequestMix(asdict(options.application), definition.sources.path)
    request_mix.load_secrets()  # report a missing secret before a lab is built
    if not request_mix.templates_with_read_back or any(
        normalise_name(guarantee) in WRITE_PROMISE_PHRASES for guarantee in requested_guarantees
    ):
        return requested_guarantees
    if request_mix.may_miss_duplicate_writes:
        return (*requested_guarantees, LOSE_NO_WRITE_PHRASE)
    # Only the running service shows whether a read returns a list, and the user has not asked for this promise.
    return (*requested_guarantees, LOSE_NO_WRITE_PHRASE, SHOW_NO_DUPLICATE_PHRASE)
