"""Choose which application component to target with the next fault, and track which components were hit."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

from sage_apps.observers.components import DEPLOYMENT_KIND, TASK_KIND, Component, format_short_list
from sage_results.recording.advice import append_advice
from sage_results.recording.row_messages import HIT_COMPONENTS_PREFIX, MISSED_COMPONENTS_PREFIX
from sage_results.recording.verdict import InconclusiveError

MIN_TARGETABLE_RUN_SECONDS = 1.0
"""The minimum time that a component must run for a fault to target it."""
MAX_FAULT_ATTEMPTS_PER_COMPONENT = 3
MAX_RENAMED_TASKS = 2
"""How many targeted tasks may give way to tasks with new names, before no task is targeted by its name."""


class FaultCoverage:
    """Tracks which components of an application have been hit by a fault.

    Each fault scenario of a test must hit every deployment, actor class and placement group. An application may have
    dozens of task functions, so a scenario needs to hit only one of them. Successive scenarios target different task
    functions.
    """

    def __init__(self) -> None:
        self.run_seconds_by_component: dict[Component, float] = {}
        """The number of seconds for which each component ran on worker nodes."""
        self.hit_components: set[Component] = set()
        self.attempt_counts: Counter[Component] = Counter()
        self.can_hit: Callable[[Component], bool] = lambda _: True
        """Whether the current fault applies to a component. The others are neither targeted nor reported."""
        self.unnoticed_deaths: set[Component] = set()
        """The actors that the fault killed for good, without any effect on the application."""
        self.library_actors: set[Component] = set()
        """The actors whose classes the user cannot change."""
        self._peak_instance_counts: Counter[Component] = Counter()
        self._long_lived_components: set[Component] = set()
        self._earlier_hit_counts: Counter[Component] = Counter()
        self._renamed_task_count = 0

    @property
    def has_changing_task_names(self) -> bool:
        """Whether the tasks have other names in each run, as those of Dask have. No fault can then aim at one."""
        return self._renamed_task_count >= MAX_RENAMED_TASKS

    def record_components(self, instance_counts: Counter[Component], run_times: Mapping[Component, float]) -> None:
        self._peak_instance_counts |= instance_counts
        self.run_seconds_by_component |= run_times
        self._long_lived_components |= {
            component for component in run_times if run_times[component] >= MIN_TARGETABLE_RUN_SECONDS
        }

    def exclude(self, component: Component) -> None:
        """Record that the current fault does not apply to a component."""
        can_hit = self.can_hit
        self.can_hit = lambda other: other != component and can_hit(other)

    def record_early_job_finish(self, target: Component, run_times: Mapping[Component, float]) -> None:
        """Record how long each component ran in a job that ended before the fault could be injected.

        ``target`` is the component that the fault should have hit. If it is a task and is missing from ``run_times``,
        it counts as too short-lived and is not targeted again.
        """
        new_components = run_times.keys() - self.run_seconds_by_component.keys()
        if target.kind == TASK_KIND and target not in run_times:
            self._renamed_task_count += any(component.kind == TASK_KIND for component in new_components)
        self.record_components(Counter(), {target: 0.0, **run_times} if target.kind == TASK_KIND else run_times)

    def record_components_moved_to_workers(self, run_times: Mapping[Component, float], max_seconds: float) -> None:
        """Record the run times of components that moved from the head to a worker during a fault test.

        Each run time is capped at ``max_seconds``. A component that had already run on a worker keeps its recorded run
        time, because a time measured during a fault is less accurate.
        """
        moved_components = (self._peak_instance_counts.keys() - self.run_seconds_by_component.keys()) & run_times.keys()
        self.record_components(
            Counter(),
            {
                component: min(run_times[component], max_seconds)
                for component in moved_components
                if component.kind != TASK_KIND
            },
        )

    @property
    def remaining_targets(self) -> list[Component]:
        """The components that still have to be hit by a fault, in priority order.

        Components with fewer instances come first. The list includes at most one task function, which comes last.
        """
        targetable_components = [
            component
            for component, seconds in self.run_seconds_by_component.items()
            if seconds >= MIN_TARGETABLE_RUN_SECONDS
            and self.can_hit(component)
            and not (component.kind == TASK_KIND and self.has_changing_task_names)
        ]
        tasks = sorted(
            (component for component in targetable_components if component.kind == TASK_KIND),
            key=lambda component: (self._earlier_hit_counts[component], -self.run_seconds_by_component[component]),
        )
        non_task_targets = [
            component
            for component in targetable_components
            if component.kind != TASK_KIND and component not in self.hit_components
        ]
        # A task may have been hit by chance, so still make one attempt on a task that no scenario has hit yet.
        if self.hit_components.intersection(tasks):
            tasks_not_hit_earlier = [component for component in tasks if not self._earlier_hit_counts[component]]
            tasks = (
                []
                if any(
                    component in self.hit_components or self.attempt_counts[component]
                    for component in tasks_not_hit_earlier
                )
                else tasks_not_hit_earlier
            )
        tasks = sorted(tasks, key=self.attempt_counts.__getitem__)[:1]
        return (
            sorted(non_task_targets, key=lambda component: (self._peak_instance_counts[component], component)) + tasks
        )

    def take_next_target(self) -> Component | None:
        """Return the next component to target with a fault, and increment its attempt count.

        Return None if no component is left.
        """
        target = next(
            (
                component
                for component in self.remaining_targets
                if self.attempt_counts[component] < MAX_FAULT_ATTEMPTS_PER_COMPONENT
            ),
            None,
        )
        self.attempt_counts.update([target] if target else [])
        return target

    @contextmanager
    def track_scenario(self, report: Callable[[list[str], list[str]], None] = lambda *_: None) -> Iterator[None]:
        """Return a context manager that tracks which components are hit during one fault scenario.

        If the scenario fails, a coverage summary is appended to the error message. Raises InconclusiveError if a
        required component was never hit. In any case, ``report`` gets the result of `list_hit_and_missed`.
        """
        self._earlier_hit_counts.update(self.hit_components)
        self.hit_components, self.attempt_counts, self.unnoticed_deaths = set(), Counter(), set()
        try:
            yield
            head_only_deployments = [
                component
                for component in self._peak_instance_counts
                if component.kind == DEPLOYMENT_KIND and component not in self.run_seconds_by_component
            ]
            if head_only_deployments:
                advice = "give its replicas a num_cpus above 0, and the head no CPU"
                raise InconclusiveError(
                    append_advice(f"{format_short_list(head_only_deployments)} ran only on the head", advice)
                )
            if dead := self.unnoticed_deaths.intersection(self.remaining_targets):
                problem = f"{format_short_list(dead)} died for good, and no call of it failed"
                advice = "if the application needs it, give it max_restarts, and keep calling it or check the result"
                if dead <= self.library_actors:
                    advice = "it belongs to a library: check the result, to show that the library copes"
                raise InconclusiveError(append_advice(problem, advice))
            if missed_components := self.remaining_targets:
                advice = "let the application use it for some more seconds"
                raise InconclusiveError(
                    append_advice(f"the fault never hit {format_short_list(missed_components)} while in use", advice)
                )
        except AssertionError as error:
            raise type(error)(f"{error}{self.summary}") from error
        finally:
            report(*self.list_hit_and_missed())

    @property
    def summary(self) -> str:
        """A report of which components were and were not hit by a fault, to be appended to the test message."""
        groups = zip((HIT_COMPONENTS_PREFIX, MISSED_COMPONENTS_PREFIX), self.list_hit_and_missed(), strict=True)
        return "".join(f"\n{label}{format_short_list(names)}" for label, names in groups if names)

    def list_hit_and_missed(self) -> tuple[list[str], list[str]]:
        """Return the names of the components that were hit, and of the others with the reason."""
        unnoticed = self.unnoticed_deaths - self.hit_components
        hit = [*map(str, self.hit_components), *(f"{actor} (died unnoticed)" for actor in unnoticed)]
        missed = (
            f"{component}{self._format_miss_reason(component)}"
            for component in self._peak_instance_counts.keys() - self.hit_components - unnoticed
            if self.can_hit(component)
            and (
                component.kind != TASK_KIND
                or (component in self._long_lived_components and not self.has_changing_task_names)
            )
        )
        return sorted(hit), sorted(missed)

    def _format_miss_reason(self, component: Component) -> str:
        if component not in self.run_seconds_by_component:
            return " (on the head)"
        return " (too short-lived)" if self.run_seconds_by_component[component] < MIN_TARGETABLE_RUN_SECONDS else ""
