"""Decides which settings a running cluster keeps until its next full restart.

All nodes must agree on the token and on the keepalive. A cluster that an earlier release has started lacks both unless
its file set them, and a change of `cluster.auth` cannot reach one node at a time. So every start and repair uses the
held values. They are a fact in the cluster's record, because a failed head no longer tells what it ran with.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from pydantic import BaseModel, ValidationError

from sage_cluster.config.schema import RAY_KEEPALIVE_SECONDS, Config

HELD_SETTINGS_KEY = "held settings"


class HeldSettings(BaseModel, frozen=True):
    """The running cluster's differences from the configuration.

    ``auth`` says whether the cluster has a token, and is None if that is as configured. ``lacks_keepalive`` means that
    the cluster was started before the keepalive became a default.
    """

    auth: bool | None = None
    lacks_keepalive: bool = False

    @classmethod
    def parse(cls, text: str) -> HeldSettings | None:
        """Read the recorded fact. Return None if there is none, as after an earlier release, or if it is damaged."""
        with suppress(ValidationError):
            return cls.model_validate_json(text)
        return None

    def apply(self, config: Config, default_token_path: str) -> Config:
        """Return the configuration with the held values. A token file or a keepalive that it names still counts."""
        if self.lacks_keepalive and "keepalive" not in config.cluster.model_fields_set:
            config = config.with_cluster_defaults(keepalive=RAY_KEEPALIVE_SECONDS)
        if self.auth is not None and not config.cluster.has_own_token_path:
            config = config.with_cluster_defaults(auth=self.auth).with_default_token(default_token_path)
        return config


@dataclass(frozen=True)
class HeldSettingsEvidence:
    """The configuration's wish, and the controller's knowledge of the running cluster.

    ``recorded_auth`` says whether the last start of the head had a token; it is None if the definition does not tell.
    ``has_token_file`` says whether this controller has created or fetched the default token.
    """

    wants_token: bool
    recorded_auth: bool | None
    recorded_hold: HeldSettings | None
    has_token_file: bool

    def decide(self, *, is_wanted: bool, ask_head: Callable[[], bool | None] = lambda: None) -> HeldSettings:
        """Return the settings to hold. ``is_wanted`` says whether any node should be running.

        ``ask_head`` returns whether the head has a token, or None if it is stopped or silent. It is called only if the
        record leaves a doubt, as it does for a Ray that was started by hand.
        """
        previous, has_recorded_token = self.recorded_hold, bool(self.recorded_auth)
        is_known = has_recorded_token == self.wants_token or (
            is_wanted and previous is not None and previous.auth == has_recorded_token
        )
        has_token = None if is_known else ask_head()
        if not is_wanted and has_token is not False:
            return HeldSettings()
        if has_token is None:
            has_token = self._infer_token()
        # A token that no default file holds came from `auth_token_path`, and ends with that key.
        differs = has_token != self.wants_token and (self.has_token_file or not has_token)
        return HeldSettings(
            auth=has_token if differs else None, lacks_keepalive=previous is None or previous.lacks_keepalive
        )

    def _infer_token(self) -> bool:
        if self.recorded_auth is not None:
            return self.recorded_auth
        if self.recorded_hold is None:  # a lost record must not open the cluster
            return self.has_token_file
        return self.wants_token if self.recorded_hold.auth is None else self.recorded_hold.auth
