"""Interpret the Ray Serve status that `on_node/sage_serve_driver.py` reports."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

RUNNING_STATE = "RUNNING"
DEFAULT_HEALTH_CHECK_SECONDS = {"health_check_period_s": 10, "health_check_timeout_s": 30}
_SLOW_START_PATTERN = re.compile(r"have taken more than \S+ to initialize|may be caused by a slow ")


@dataclass(frozen=True)
class ServeStatus:
    """The status of all Serve applications, keyed by application name."""

    applications: Mapping[str, Any]

    @property
    def deployments(self) -> list[tuple[str, Mapping[str, Any]]]:
        return [item for application in self.applications.values() for item in application["deployments"].items()]

    @property
    def running_replica_count(self) -> int:
        """The total number of running replicas."""
        return sum(deployment["replicas"].get(RUNNING_STATE, 0) for _, deployment in self.deployments)

    @property
    def is_fully_running(self) -> bool:
        """Whether every application is running with all of its replicas.

        An autoscaling deployment needs only its minimum number of replicas.
        """
        # After losing a replica, an application stays UNHEALTHY until it reaches the autoscaler's target count.
        allowed_states = {RUNNING_STATE, "UNHEALTHY"} if self.uses_autoscaling else {RUNNING_STATE}
        states = {application["state"] for application in self.applications.values()}
        return (
            bool(states)
            and states <= allowed_states
            and all(_has_enough_replicas(deployment) for _, deployment in self.deployments)
        )

    @property
    def is_rollout_complete(self) -> bool:
        """Whether a rolling update has finished: all applications are running, and no old replica remains."""
        states = {application["state"] for application in self.applications.values()}
        return states == {RUNNING_STATE} and all(
            set(deployment["replicas"]) <= {RUNNING_STATE, "STARTING"} for _, deployment in self.deployments
        )

    @property
    def uses_autoscaling(self) -> bool:
        return any(deployment.get("min_replicas") is not None for _, deployment in self.deployments)

    @property
    def has_failed(self) -> bool:
        return any(application["state"] == "DEPLOY_FAILED" for application in self.applications.values())

    @property
    def shows_error(self) -> bool:
        """Whether Serve reports anything but replicas that are slow to start."""
        return self.has_failed or not all(map(_SLOW_START_PATTERN.search, self.messages.splitlines()))

    @property
    def messages(self) -> str:
        """Serve's messages about applications and deployments that are not running."""
        statuses = [*self.applications.values(), *(deployment for _, deployment in self.deployments)]
        return "\n".join(dict.fromkeys(status["message"].strip() for status in statuses if status["message"]))

    def __str__(self) -> str:
        replica_summaries = [
            f"{name} has {', '.join(f'{count} {state}' for state, count in status['replicas'].items()) or 'no replica'}"
            for name, status in self.deployments
        ]
        states = [f"{name} is {application['state']}" for name, application in self.applications.items()]
        return "; ".join([*states, *replica_summaries]) or "no application is deployed"

    def find_single_points_of_failure(
        self, replicas_on_faulted_nodes: Mapping[str, int]
    ) -> list[tuple[str, Mapping[str, Any]]]:
        """Return the deployments whose replicas all run on one node that the fault hits."""
        return [
            (name, deployment)
            for name, deployment in self.deployments
            if name in replicas_on_faulted_nodes
            and (count := deployment["replicas"].get(RUNNING_STATE, 0))
            and count in {1, replicas_on_faulted_nodes.get(name)}
        ]

    def suggest_settings(self, replicas_on_faulted_nodes: Mapping[str, int]) -> list[str]:
        """Suggest Serve settings that would help the service survive a fault.

        ``replicas_on_faulted_nodes`` maps each deployment to its number of replicas on the nodes that the fault hits.
        """
        suggestions = []
        for name, deployment in self.find_single_points_of_failure(replicas_on_faulted_nodes):
            count = deployment["replicas"].get(RUNNING_STATE, 0)
            replica_count_setting = (
                "num_replicas" if deployment.get("min_replicas") is None else "autoscaling_config.min_replicas"
            )
            if count == 1:
                spread = ", and max_replicas_per_node to 1" * (deployment.get("max_replicas_per_node") != 1)
                suggestions.append(f"{name} has one replica: set {replica_count_setting} to 2 or more{spread}")
            else:
                suggestions.append(f"all replicas of {name} ran on one node: {self.suggest_spreading(name)}")
        if suggestions and (others := self._list_other_single_replicas(replicas_on_faulted_nodes)):
            suggestions.append(f"this fault spared {', '.join(others)}, but one replica is too few there as well")
        return suggestions

    def _list_other_single_replicas(self, hit_names: Collection[str]) -> list[str]:
        return [
            name
            for name, deployment in self.deployments
            if name not in hit_names and deployment["replicas"].get(RUNNING_STATE, 0) == 1
        ]

    def suggest_spreading(self, name: str) -> str:
        """Suggest the setting that keeps a deployment's replicas on different nodes."""
        limit = dict(self.deployments).get(name, {}).get("max_replicas_per_node")
        if limit == 1:
            return "leave room for a replica on another node"
        return f"lower max_replicas_per_node from {limit} to 1" if limit else "set max_replicas_per_node to 1"

    def list_slow_health_settings(self, names: Collection[str]) -> list[str]:
        """Return the health check settings that one of the named deployments has not lowered."""
        return [
            setting
            for setting, default in DEFAULT_HEALTH_CHECK_SECONDS.items()
            if any(
                deployment.get(setting, default) >= default for name, deployment in self.deployments if name in names
            )
        ]


def _has_enough_replicas(deployment: Mapping[str, Any]) -> bool:
    if (min_replicas := deployment.get("min_replicas")) is None:
        return deployment["state"] != "UNHEALTHY" and set(deployment["replicas"]) <= {RUNNING_STATE}
    return bool(deployment["replicas"].get(RUNNING_STATE, 0) >= min_replicas)
