"""Keywords that read and change the cluster's configuration."""

from __future__ import annotations

import time
from typing import Any

from robot.api.deco import keyword
from robot.api.types import Secret

from sage_cluster.cli.config import is_known_key, make_unknown_key_error
from sage_cluster.config.document import parse_value
from sage_cluster.errors import ConfigError
from sage_harness.gaps import MANAGERS_GAP, GapError
from sage_harness.managers.by_command import CommandBasedManager
from sage_harness.managers.choice import get_selected_manager
from sage_harness.not_checked import record_not_checked
from sage_harness.redaction import redact, register_secret
from sage_harness.settings.patience import SCALED_CONFIG_KEYS
from sage_harness.steps.members import configure_workers, list_configured_workers
from sage_harness.vocabulary.node_name import Host
from sage_harness.waiting import format_for_message, scale_seconds
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG

EDITOR_SAVE_DURATION_SECONDS = 0.5


class ConfigurationKeywords(Component):
    """Configuration.

    The keys are listed in ``docs/configuration.md``.
    """

    @keyword
    def configure(self, key: str, value: str | Secret) -> None:
        """Sets a key in the cluster's configuration file. ``value`` is read as YAML.

        A ``Secret`` is taken as text, and is masked in the evidence.

        Fails if the key is unknown or the value is invalid. Skips the test if the cluster manager does not support the
        key. If the key is a timeout, its value is multiplied by the lab's slowdown factor. `Restore The Configuration`
        undoes the change.

        | Configure | head.dashboard | false |
        """
        if self.context.is_config_key_ignored(key):
            raise GapError(f"the managers {get_selected_manager()} have no equivalent of {key}", MANAGERS_GAP)
        if not is_known_key(key):
            raise make_unknown_key_error(key)
        if isinstance(value, Secret):
            register_secret(value.value)
            try:
                self.context.cluster.config.set(key, value.value)
            except ConfigError as error:
                raise ValueError(redact(str(error))) from None
            return
        parsed_value = parse_value(key, value)
        # Suites give timeouts for slowdown 1, so scale them as the lab scaled the defaults.
        if key in SCALED_CONFIG_KEYS and isinstance(parsed_value, int | float):  # the configuration rejects other types
            parsed_value = round(scale_seconds(parsed_value), 1)
        self.context.cluster.config.set(key, parsed_value)

    @keyword
    def get_setting(self, key: str) -> Any:  # noqa: ANN401 - any configuration value
        """Returns the value of a key in the cluster's configuration, or its default. Fails if the key is unknown.

        | ${port}= | Get Setting | head.head_port |
        """
        if not is_known_key(key):
            raise make_unknown_key_error(key)
        return self.context.cluster.config.get(key)

    @keyword
    def save_the_configuration(self) -> None:
        """Saves the current configuration, so that `Restore The Configuration` can restore it later.

        Fails if no lab is up.

        | Save The Configuration |
        """
        self.context.save_configuration()

    @keyword
    def restore_the_configuration(self) -> None:
        """Resets the configuration file to its content at the last `Save The Configuration` or `Bring The Lab Up`.

        Restarts nothing. Fails if no lab is up.

        | Restore The Configuration |
        """
        self.context.restore_configuration()

    @keyword
    def add_worker_to_the_configuration(self, worker: Host) -> None:
        """Adds a worker to the configuration file as a text editor would, without starting it.

        The file disappears for half a second, to imitate an editor that saves by replacing the file. Fails if the
        worker is already listed.

        | Add Worker To The Configuration | new-worker |
        """
        if isinstance(self.context.cluster, CommandBasedManager):
            self.context.cluster.add_to_list(str(worker))
            return
        config = self.context.cluster.config
        if not config.add_worker_ssh_host(str(worker), 22):
            raise AssertionError(f"{worker} was in the configuration already, should be new")
        backup_path = config.path.rename(f"{config.path}~")
        time.sleep(EDITOR_SAVE_DURATION_SECONDS)
        backup_path.rename(config.path)

    @keyword
    def set_configured_workers(self, *workers: str) -> None:
        """Makes these the only workers in the configuration file. Starts and stops nothing.

        Fails if a worker is not a valid ``host`` or ``host:port``.

        | Set Configured Workers | worker-1 | new-worker |
        """
        configure_workers(self.context, *workers)

    @keyword(tags=[CHECK_TAG])
    def the_configured_workers_should_be(self, *workers: str) -> None:
        """Fails unless the configuration file lists exactly these workers, in this order.

        | The Configured Workers Should Be | worker-1 | worker-2 |
        """
        if isinstance(self.context.cluster, CommandBasedManager) and not self.context.cluster.has_own_list:
            record_not_checked("the managers' own list of workers, because they have no command for it")
        actual = self.get_configured_workers()
        if actual != list(workers):
            raise AssertionError(
                f"the configured workers were {format_for_message(actual)}, should be {format_for_message(workers)}"
            )

    @keyword
    def get_configured_workers(self) -> list[str]:
        """Returns the names of the workers in the configuration file. Fails if the file is invalid.

        | @{workers}= | Get Configured Workers |
        """
        return list_configured_workers(self.context)

    @keyword
    def limit_the_number_of_configured_workers_to(self, most: int) -> None:
        """Keeps up to ``most`` workers in the configuration file and removes the rest. Stops no worker.

        The first workers are kept. Does not fail if the list is already shorter.

        | Limit The Number Of Configured Workers To | 10 |
        """
        for name in self.get_configured_workers()[most:]:
            self.context.cluster.config.remove_worker_ssh_host(name)
