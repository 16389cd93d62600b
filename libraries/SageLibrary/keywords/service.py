"""Keywords that test whether a user's own Ray Serve application keeps answering during faults."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from robot.api.deco import keyword

from SageLibrary.application.service import Service
from SageLibrary.application.traffic import Probe
from SageLibrary.arguments.checks import checked_by, fault_row
from SageLibrary.arguments.faults import Faults
from SageLibrary.arguments.http_call import HttpCall
from SageLibrary.arguments.moment import AT_ONCE, Moment
from SageLibrary.arguments.row import Row
from SageLibrary.arguments.target import Target
from SageLibrary.context import Context
from SageLibrary.keywords.component import Component
from SageLibrary.steps.service import ServedApplication
from SageLibrary.tags import breaks
from SageLibrary.work.promise import Promise

ROOT = HttpCall()
START = timedelta(minutes=2)


def _check_service(arguments: Mapping[str, Any]) -> None:
    Service.of(**{name: arguments[name] for name in ("application", "working_dir", "requirements", "environment")})
    Probe(*(arguments[name] for name in ("ask", "body", "status", "expect", "field", "rate")))


class ServiceKeywords(Component):
    """Your own service.

    These keywords take any Ray Serve application, unchanged. ``sage-test try`` runs them without a suite.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._services: list[ServedApplication] = []

    @keyword
    @checked_by(_check_service)
    def serve_application(
        self,
        application: str,
        *,
        working_dir: str = "",
        requirements: str = "",
        environment: str = "",
        ask: HttpCall = ROOT,
        body: str = "",
        status: int = 200,
        expect: str = "",
        field: str = "",
        rate: float = 10.0,
        timeout: timedelta = START,
    ) -> None:
        """Deploys a Ray Serve config, RayService manifest, import path or script, replacing the previous service.

        Fails unless all replicas run within ``timeout`` and the request ``ask`` returns ``status`` with ``expect`` in
        its body, or in the JSON ``field``. `Service Should Survive` sends this request ``rate`` times a second.
        ``ray[serve]`` and the config's ``pip`` packages are installed automatically. The service is deleted at the end
        of the test, or of the suite if the suite setup deployed it.

        | Serve Application | shop/serve.yaml | ask=GET /price?item=3 | field=price | expect=42 |
        """
        service = Service.of(application, working_dir=working_dir, requirements=requirements, environment=environment)
        for earlier in self._services:
            earlier.shut_down()
        probe = Probe(ask, body, status, expect, field, rate)
        self._services.append(ServedApplication(self.context, service, probe, timeout))
        self.context.cleanups.add(self._services.pop)

    @keyword(tags=breaks())
    @checked_by(fault_row)
    def service_should_survive(
        self,
        kind: Faults,
        target: Target,
        lasting: timedelta,
        *should: Promise,
        during: str = "",
        when: Moment = AT_ONCE,
        **options: str,
    ) -> None:
        """Sends requests to the service of `Serve Application` while a fault is injected and healed.

        Fails on a wrong answer, if a replica does not return, or if a promise in ``should`` is broken:
        ``answer at least 99 %``, ``stall at most 5 s`` (the longest gap between answers), ``p99 at most 500 ms``,
        ``replicas return within 60 s``. The test is inconclusive if the target had no replica. Requests go from this
        machine to a proxy that the fault does not hit. For the other arguments, see `Work Should Survive`.

        | Service Should Survive | power cut | a node with a replica | 10 s | answer at least 99 % | stall at most 5 s |
        """
        if not self._services:
            raise AssertionError(
                "there is no service; use 'Serve Application' first, in this test or the suite's setup"
            )
        row = Row(Faults.parse(kind), target, lasting, during, when, options)
        self.add_to_message(f"{row.faults}: {self._services[-1].survive(row, should)}")
