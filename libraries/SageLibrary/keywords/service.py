"""Keywords that test whether a user's own Ray Serve application keeps answering during faults."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from robot.api.deco import keyword

from sage_apps.judge.promise import Promise
from sage_apps.services.request_mix import RequestMix, check_rate
from sage_apps.services.survival import ServedApplication
from sage_apps.session import ApplicationSession
from sage_apps.spec.secrets import check_environment
from sage_apps.spec.service import Service, validate_upgrade_argument
from sage_apps.spec.sources import parse_env_assignments
from sage_harness.vocabulary.checks import check_timed_fault_arguments, with_argument_check
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.http_call import HttpCall
from sage_harness.vocabulary.moment import NO_DELAY, Moment
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target
from SageLibrary.component import ApplicationComponent
from SageLibrary.tags import make_fault_tags

DEFAULT_REQUEST = HttpCall()
SERVICE_START_TIMEOUT = timedelta(minutes=2)


def _build_service(arguments: Mapping[str, Any]) -> tuple[Service, RequestMix]:
    service = Service.from_arguments(
        **{name: arguments[name] for name in ("application", "working_dir", "requirements", "environment", "mount")}
    )
    return service, RequestMix(arguments, service.sources.path)


def _check_service(arguments: Mapping[str, Any]) -> tuple[Service, RequestMix]:
    check_environment(parse_env_assignments(arguments["environment"]))
    return _build_service(arguments)


def _check_fault_and_upgrade_arguments(arguments: Mapping[str, Any]) -> None:
    check_timed_fault_arguments(arguments)
    if arguments["upgrade"]:
        validate_upgrade_argument(arguments["upgrade"])
    if arguments["rate"] is not None:
        check_rate(arguments["rate"])


class ServiceKeywords(ApplicationComponent):
    """Your own service.

    These keywords take any Ray Serve application, unchanged. ``sage-test try`` runs them without a suite.
    """

    def __init__(self, session: ApplicationSession) -> None:
        super().__init__(session)
        self._services: list[ServedApplication] = []

    @keyword
    @with_argument_check(_check_service)
    def serve_application(
        self,
        application: str,
        *,
        working_dir: str = "",
        requirements: str = "",
        environment: str = "",
        ask: HttpCall = DEFAULT_REQUEST,
        body: str = "",
        status: int | str = 200,
        expect: str = "",
        field: str = "",
        rate: float = 10.0,
        timeout: timedelta = SERVICE_START_TIMEOUT,
        headers: str = "",
        body_file: str = "",
        data: str = "",
        read_back: str = "",
        expect_upgraded: str = "",
        requests: str = "",
        mount: str = "",
    ) -> None:
        """Deploys a Ray Serve config, RayService manifest, import path or script, replacing the previous service.

        Fails unless all replicas run within ``timeout`` and a test request succeeds. ``ask`` specifies the test
        request. The response must have the HTTP status ``status`` and contain ``expect``, either in its body or in the
        JSON field named by ``field``. `Service Should Survive` sends this request ``rate`` times a second.

        ``ray[serve]`` and the config's ``pip`` packages are installed automatically. pip must be able to reach its
        package index, even if the nodes already have these packages. The service is deleted when the test ends. If a
        suite setup deployed it, it stays until the suite ends. ``mount`` names files that are too large for an upload.

        ``requests`` is a CSV file that lists several requests, each with a weight that sets its share of the traffic.
        In a request, ``{{column}}`` becomes a value from the CSV file ``data``, and ``{{unique}}`` becomes a new number
        each time. ``{{env.NAME}}`` becomes a secret from the environment, and ``{{login.token}}`` a field of the answer
        to the request named ``login``. If the request writes data, ``read_back`` is a second request that reads the
        data after each recovery. See ``docs/applications.md``.

        | Serve Application | shop/serve.yaml | ask=GET /price?item=3 | field=price | expect=42 |
        | Serve Application | orders/serve.yaml | requests=requests.csv |
        """
        service, request_mix = _build_service(locals())
        request_mix.load_secrets()
        for previous_service in self._services:
            previous_service.shut_down()
        self._services.append(ServedApplication(self.session, service, request_mix, timeout))
        self.context.cleanups.add(self._services.pop)

    @keyword(tags=make_fault_tags())
    @with_argument_check(_check_fault_and_upgrade_arguments)
    def service_should_survive(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta,
        *should: Promise,
        during: str = "",
        when: Moment = NO_DELAY,
        check: str = "",
        check_during: str = "",
        upgrade: str = "",
        rate: float | None = None,
        **options: str,
    ) -> None:
        """Sends requests to the service deployed by `Serve Application` while a fault is injected and healed.

        Fails if a response is wrong, a lost replica does not recover, the service does not answer again afterwards, or
        a promise in ``should`` is broken. Promises include ``answer at least 99 %``, ``stall at most 5 s``,
        ``p99 at most 500 ms``, ``replicas return within 60 s``, ``lose no write``, ``duplicate no write``. The test is
        inconclusive if a promise cannot be shown, or if the target served none of the requests. These go from this
        machine to all healthy proxies in turn, as through a load balancer.

        ``check_during`` is a shell command that must succeed during the fault, and ``check`` is one that must succeed
        after the recovery. ``upgrade`` is another version of the service to deploy while the requests are being sent.
        ``rate`` replaces the service's rate for this row. For the other arguments, see `Work Should Survive`.

        | Service Should Survive | power cut | a node with a replica | 10 s | answer at least 99 % | stall at most 5 s |
        | Start Dependency | postgresql |
        | Service Should Survive | dependency killed | dependency postgresql | 5 s | lose no write |
        | Service Should Survive | no fault | every node | 0 s | lose nothing | upgrade=orders/v2.yaml |
        """
        if not self._services:
            raise AssertionError(
                "there is no service; use 'Serve Application' first, in this test or the suite's setup"
            )
        scenario_row = ScenarioRow(
            Faults.parse(kind), target, lasting, during, when, options, check, check_during, upgrade, rate
        )
        self.add_to_message(f"{scenario_row.faults}: {self._services[-1].check_survival(scenario_row, should)}")
