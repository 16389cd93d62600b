"""Ray Serve's own view of the applications, as `on_node/serve_driver.py` writes it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

RUNNING = "RUNNING"


@dataclass(frozen=True)
class ServeStatus:
    """The status of each application by its name."""

    applications: Mapping[str, Any]

    @property
    def deployments(self) -> list[tuple[str, Mapping[str, Any]]]:
        return [item for application in self.applications.values() for item in application["deployments"].items()]

    @property
    def replicas(self) -> int:
        """How many replicas run."""
        return sum(deployment["replicas"].get(RUNNING, 0) for _, deployment in self.deployments)

    @property
    def is_complete(self) -> bool:
        """Whether every application runs, and no replica is starting or stopping."""
        states = [application["state"] for application in self.applications.values()]
        states += [state for _, deployment in self.deployments for state in deployment["replicas"]]
        return set(states) == {RUNNING}

    @property
    def has_failed(self) -> bool:
        return any(application["state"] == "DEPLOY_FAILED" for application in self.applications.values())

    @property
    def messages(self) -> str:
        """Why applications and deployments are not running, as far as Serve says so."""
        parts = [*self.applications.values(), *(deployment for _, deployment in self.deployments)]
        return "\n".join(dict.fromkeys(part["message"].strip() for part in parts if part["message"]))

    def __str__(self) -> str:
        replicas = [
            f"{name} has {', '.join(f'{count} {state}' for state, count in one['replicas'].items()) or 'no replica'}"
            for name, one in self.deployments
        ]
        states = [f"{name} is {application['state']}" for name, application in self.applications.items()]
        return "; ".join([*states, *replicas]) or "no application is deployed"

    def advice(self, most_on_one_node: Mapping[str, int]) -> str:
        """The setting that would let the service outlive a node, given each deployment's most replicas on one node."""
        for name, deployment in self.deployments:
            count = deployment["replicas"].get(RUNNING, 0)
            if count == 1:
                return f"{name} has one replica: set num_replicas to 2 or more, and max_replicas_per_node to 1"
            if count and most_on_one_node.get(name) == count:
                return f"all replicas of {name} ran on one node: set max_replicas_per_node to 1"
        return ""
