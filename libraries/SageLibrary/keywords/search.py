"""A keyword that injects random faults to find one that breaks the user's job or service."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from robot.api.deco import keyword

from sage_apps.jobs.promise import ApplicationPromise, JobPromise
from sage_apps.jobs.survival import SubmittedJob
from sage_apps.judge.promise import Promise
from sage_apps.search.faults import FaultSearch
from sage_apps.spec.service import validate_upgrade_argument
from sage_harness.seed import choose_seed
from sage_harness.vocabulary.checks import with_argument_check
from sage_harness.vocabulary.faults import NO_FAULT, Faults
from sage_harness.vocabulary.moment import NO_DELAY
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target
from SageLibrary.component import ApplicationComponent
from SageLibrary.tags import make_fault_tags

UNSPECIFIED_FAULTS = Faults()


def _check_search_arguments(arguments: Mapping[str, Any]) -> None:
    if arguments["seed"] and not arguments["seed"].isdecimal():
        raise ValueError(f"the seed is '{arguments['seed']}'; write a whole number")
    if arguments["upgrade"]:
        validate_upgrade_argument(arguments["upgrade"])


class SearchKeywords(ApplicationComponent):
    """Searching for faults that break your application."""

    @keyword(tags=make_fault_tags())
    @with_argument_check(_check_search_arguments)
    def application_should_survive_random_faults(
        self,
        lasting: timedelta,
        *should: ApplicationPromise,
        seed: str = "",
        faults: Faults = UNSPECIFIED_FAULTS,
        check: str = "",
        check_during: str = "",
        upgrade: str = "",
    ) -> None:
        """Injects random faults into the most recent job or service. ``lasting`` is how long to keep trying.

        Each run picks a fault, a target and a start time, and is checked as in `Job Should Survive` or
        `Service Should Survive`. The first failing run is minimised and replayed. The keyword then fails. Its message
        shows a row for a Robot test template that reproduces the failure, and lists the faults that were not tried. A
        pass does not prove that the application survives faults that were not tried. ``sage-test explore`` runs this
        keyword without a suite.

        | Application Should Survive Random Faults | 10 minutes | lose no write | seed=1 |
        """
        if not self.session.applications:
            raise AssertionError("there is no application; use 'Submit Job' or 'Serve Application' first")
        application = self.session.applications[-1]
        is_job = isinstance(application, SubmittedJob)
        if is_job and upgrade:
            raise ValueError("upgrade= applies only to a service; remove it")
        promises = [(JobPromise if is_job else Promise).parse(text) for text in should]
        base_scenario_row = ScenarioRow(
            Faults(NO_FAULT), Target("every node"), timedelta(0), "", NO_DELAY, {}, check, check_during, upgrade
        )
        search = FaultSearch(self.context, application, base_scenario_row, promises)
        self.add_to_message(f"random faults: {search.run(lasting, choose_seed(seed), faults.names if faults else ())}")
