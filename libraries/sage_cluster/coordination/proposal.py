"""Stores an operation's pending configuration edits, so that another operator can resume the operation."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from pydantic import TypeAdapter

from sage_cluster.config.definition import WORKER_ENTRY_SECTION, SettingKey
from sage_cluster.coordination.lease import get_user_at_host
from sage_cluster.coordination.shared_config import EDIT_PROPOSAL_SECTION, SharedConfig
from sage_cluster.nodes.spec import RayNode, get_worker_nodes
from sage_cluster.operation import Operation

_OWNER_AND_EDITS_ADAPTER = TypeAdapter(tuple[str, list[tuple[SettingKey, Any]]])


class ConfigEditProposal:
    """The configuration edits that a command is about to apply.

    The edits may contain secrets, so they are stored as part of the cluster's shared configuration, which is kept in
    private files.
    """

    def __init__(self, shared_config: SharedConfig, operation: Operation) -> None:
        self._shared_config = shared_config
        self._key: SettingKey = (EDIT_PROPOSAL_SECTION, operation.command)
        self._owner = f"{get_user_at_host()} {shared_config.path.resolve()}"

    def get_edits_by_other_operators(self, min_timestamp: int) -> dict[SettingKey, Any]:
        """Return the configuration edits left pending by another operator's interrupted run of the same command.

        The following edits are left out:

        - Edits that are older than the logical timestamp ``min_timestamp``.
        - Edits to a setting that has been changed again since.
        - Edits that the current user made in the same configuration file. The user may have interrupted the command in
          order to correct them.
        """
        comparison = self._shared_config.compare()
        if (saved_proposal := comparison.edit_proposals.get(self._key)) and saved_proposal.clock >= min_timestamp:
            with suppress(ValueError):  # withdrawn, or damaged
                owner, edits = _OWNER_AND_EDITS_ADAPTER.validate_python(saved_proposal.value)
                superseded_keys = {
                    *comparison.get_unrecorded_edits(),
                    *(
                        key
                        for key, recorded_entry in comparison.recorded_settings.items()
                        if recorded_entry.clock > saved_proposal.clock
                    ),
                }
                return {
                    key: value
                    for key, value in edits
                    if owner != self._owner and key[1:] and key not in superseded_keys
                }
        return {}

    def build_update_to_save_edits(self) -> dict[SettingKey, object]:
        """Build an update for `Coordinator.update_shared_config` that saves the local file's pending edits.

        Another operator needs these edits to resume the command. If there are no edits, or the cluster has never been
        started, the update deletes the command's previously saved edits instead. The update is empty if this run has
        taken over the edits of another operator's interrupted run.
        """
        comparison = self._shared_config.compare()
        if comparison.adopted_edits:
            return {}
        edits = comparison.get_unrecorded_edits() if comparison.recorded_settings else {}
        return {self._key: [self._owner, list(edits.items())]} if edits else self.build_update_to_clear_edits()

    def build_update_to_clear_edits(self) -> dict[SettingKey, object]:
        """Build an update that deletes a finished command's pending edits from the cluster's shared configuration."""
        saved_proposal = self._shared_config.compare().edit_proposals.get(self._key)
        return {self._key: None} if saved_proposal and saved_proposal.value else {}

    def get_edited_workers(self) -> list[RayNode]:
        """Return the workers that were added or changed in the local configuration file."""
        edits = self._shared_config.compare().get_unrecorded_edits()
        return [
            node for node in get_worker_nodes(self._shared_config.load()) if (WORKER_ENTRY_SECTION, node.name) in edits
        ]
