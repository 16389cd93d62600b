"""Keywords that test the handling of configuration files without a lab."""

from __future__ import annotations

import json
import os
import pty
import shlex
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import yaml
from click.testing import CliRunner
from robot.api import logger
from robot.api.deco import keyword

from sage_cli.formats import CONFIG_FORMAT_VERSION, FORMAT_VERSION_KEY
from sage_cluster import ConfigManager
from sage_cluster.cli import main
from sage_cluster.config.document import parse_value
from sage_cluster.config.importers.draft import INITIAL_CLUSTER_SECTION
from sage_cluster.config.workers import parse_worker
from sage_cluster.errors import ClusterBusyError, ConfigError
from sage_cluster.operations.journal import Journal
from sage_cluster.operations.operations import OperationRunner
from sage_cluster.state.paths import StatePaths
from sage_harness.managers.choice import create_cluster_manager, create_config_manager, require_own_managers
from sage_harness.steps.commands import check_command_result
from sage_harness.waiting import format_for_message
from sage_lab.machine.user_namespace import is_real_root
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG

FIXTURE_FILE_OWNER_UID = 65534 if is_real_root() else -1
"""The user ID that owns the test files, used to check that rewriting a file as root preserves its owner.

Only root can change a file's owner. For other users the value is -1, which leaves the owner unchanged.
"""
FIXTURE_FILE_PERMISSIONS = 0o640
"""The permissions of the test files. They are unusual, so a rewrite that fails to preserve them is noticed."""
CREATED_CONFIG_PERMISSIONS = 0o600
PROMPT_TIMEOUT_SECONDS = 20.0


class ConfigFileKeywords(Component):
    """Configuration files.

    Each of these keywords creates its own configuration file and needs no lab. In the file's text, ``\\n`` starts a new
    line.
    """

    @keyword(tags=[CHECK_TAG])
    def config_file_should_define_workers(self, text: str, expected: str) -> None:
        """Fails unless a configuration file with this ``text`` loads and has the ``expected`` workers.

        | Config File Should Define Workers | workers_ssh_hosts: "a, b:2222" | a:22, b:2222 |
        """
        manager = self._create_config_file(text)
        workers = ", ".join(f"{host}:{port}" for host, port in manager.get_workers_ssh_hosts())
        if workers != expected:
            raise AssertionError(f"the workers were '{workers}', should be '{expected}'")

    @keyword(tags=[CHECK_TAG])
    def config_file_should_be_rejected(self, text: str, *parts: str) -> None:
        """Fails unless a configuration file with this ``text`` is rejected with an error containing all ``parts``.

        The error must also name the file.

        | Config File Should Be Rejected | head: {head_port: 70000} | head.head_port | 1 to 65535 |
        """
        manager = self._create_config_file(text)
        with _expect_config_error("the file was loaded", str(manager.path), *parts):
            manager.load()

    @keyword(tags=[CHECK_TAG])
    def adding_a_worker_should_update_the_config(self, before: str, worker: str, after: str) -> None:
        """Fails unless adding the worker changes a configuration file from ``before`` to exactly ``after``.

        ``worker`` is ``host``, ``host:port``, ``name=host:port`` or ``user@host``. The file must keep its mode and
        owner.

        | Adding A Worker Should Update The Config | workers_ssh_hosts: a | b | workers_ssh_hosts: a,b:22 |
        """
        manager = self._create_config_file(before)
        new_worker = parse_worker(worker)
        options = {key: value for key in ("name", "user") if (value := getattr(new_worker, key))}
        if not manager.add_worker_ssh_host(new_worker.host, new_worker.port, **options):
            raise AssertionError(f"{worker} was already configured, should be new")
        self._assert_file_matches(manager.path, after)

    @keyword(tags=[CHECK_TAG])
    def removing_a_worker_should_update_the_config(self, before: str, worker: str, after: str) -> None:
        """Fails unless removing the worker changes a configuration file from ``before`` to exactly ``after``.

        ``worker`` is ``host`` or ``host:port``. The file must keep its mode and owner.

        | Removing A Worker Should Update The Config | workers_ssh_hosts: a,b | b | workers_ssh_hosts: a |
        """
        manager = self._create_config_file(before)
        host, _, port = worker.partition(":")
        if not manager.remove_worker_ssh_host(host, int(port or 22)):
            raise AssertionError(f"{worker} was not configured, so it could not be removed")
        self._assert_file_matches(manager.path, after)

    @keyword(tags=[CHECK_TAG])
    def setting_should_be_refused(self, key: str, value: str, *parts: str) -> None:
        """Fails unless setting the key to this value is rejected and leaves the configuration file unchanged.

        The error must contain the key and all ``parts``.

        | Setting Should Be Refused | head.head_port | 70000 | 1 to 65535 |
        """
        manager = self._create_config_file("head:\n  host: head # keep me\n")
        original_content = manager.path.read_bytes()
        with _expect_config_error(f"{key}: {value} was accepted", key, *parts):
            manager.set(key, int(value) if value.lstrip("-").isdigit() else value)
        if manager.path.read_bytes() != original_content:
            raise AssertionError(f"the file changed to '{manager.path.read_text()}', should stay as it was")

    @keyword(tags=[CHECK_TAG])
    def changing_a_setting_should_update_the_config_file(self, before: str, key: str, value: str, after: str) -> None:
        """Fails unless setting the key changes a configuration file from ``before`` to exactly ``after``.

        ``value`` is read as YAML. If ``key`` is empty, ``value`` replaces the whole configuration. The file must keep
        its mode and owner.

        | Changing A Setting Should Update The Config File | head: {host: a} | head.host | b | head: {host: b} |
        """
        manager = self._create_config_file(before)
        parsed_value = parse_value(key, value)
        if key:
            manager.get(key)  # fills the cache, which the change must invalidate
            manager.set(key, parsed_value)
            if (actual := manager.get(key)) != parsed_value:
                raise AssertionError(f"{key} was '{actual}', should be '{parsed_value}'")
        else:
            manager.save_config(parsed_value)
        self._assert_file_matches(manager.path, after)

    @keyword(tags=[CHECK_TAG])
    def concurrent_config_file_edits_should_all_be_saved(self, writers: int) -> None:
        """Adds workers to one configuration file from parallel threads. Fails if any worker is missing afterwards.

        ``writers`` is the number of threads. Each thread adds one worker.

        | Concurrent Config File Edits Should All Be Saved | 8 |
        """
        manager = self._create_config_file("head: {host: head}\nworkers_ssh_hosts: ''\n")
        threads = [
            threading.Thread(target=create_config_manager(manager.path).add_worker_ssh_host, args=(f"w{number}",))
            for number in range(writers)
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        actual = {host for host, _ in manager.get_workers_ssh_hosts()}
        if actual != {f"w{number}" for number in range(writers)}:
            raise AssertionError(f"the workers were {format_for_message(sorted(actual))}, should be {writers}")

    @keyword(tags=[CHECK_TAG])
    def command_with_custom_config_should_exit_with(self, text: str, status: int, command: str, *parts: str) -> None:
        """Like `Command Should Exit With`, but uses a configuration file that contains ``text``. Needs no lab.

        To test a command that creates the configuration file, leave ``text`` empty or put ``FILE`` in ``command``. In
        both cases, no configuration file exists beforehand. ``FILE`` is replaced with the path of an input file that
        contains ``text``.

        Also fails if the command changes the configuration file's permissions, or creates one that others can read.

        | Command With Custom Config Should Exit With | head: {host: a} | 0 | config get head.num_cpus | null |
        """
        fixture_path = self._create_config_file(text).path
        should_create_config = not text or "FILE" in command
        config_path = fixture_path.with_name(f"new-{fixture_path.name}") if should_create_config else fixture_path
        check_command_result(self.context, config_path, status, command.replace("FILE", str(fixture_path)), *parts)
        mode = config_path.stat().st_mode & 0o777
        if mode != (expected_mode := CREATED_CONFIG_PERMISSIONS if should_create_config else FIXTURE_FILE_PERMISSIONS):
            raise AssertionError(f"the mode of the file was {mode:o} after '{command}', should be {expected_mode:o}")

    @keyword(tags=[CHECK_TAG])
    def command_should_wait_for_the_cluster_lock(self, command: str, text: str = "") -> None:
        """Runs a ``sage-cluster`` command with ``--wait``. Fails unless it waits for the cluster's lock.

        The command runs twice: once while this machine holds the lock, and once while the lock file names another
        machine. ``text`` is appended to the configuration file. Needs no lab.

        | Command Should Wait For The Cluster Lock | head restart |
        """
        path = self._create_config_file(f"head: {{host: a}}\nworkers_ssh_hosts: b\n{text}\n").path
        expected_messages = ("waiting for 'another operation'", "the cluster is busy")
        operation_runner = OperationRunner(path)
        with operation_runner.exclusive("another operation", dry_run=True):
            check_command_result(self.context, path, 1, f"{command} --wait 0.1", *expected_messages)
            other_host_lock_record = {**(operation_runner.current() or {}), "host": "another-machine"}
            with ThreadPoolExecutor() as executor:  # the lock must also exclude other threads of this process
                other_thread_error_type = type(executor.submit(operation_runner.run, command, tuple).exception())
        if other_thread_error_type is not ClusterBusyError:
            raise AssertionError(
                f"a concurrent call raised {other_thread_error_type.__name__}, should report that the cluster is busy"
            )
        StatePaths.for_config(path).operation_lock.write_text(json.dumps(other_host_lock_record))
        check_command_result(self.context, path, 1, f"{command} --wait 0.1", *expected_messages, "on another-machine")

    @keyword(tags=[CHECK_TAG])
    def command_should_prompt(self, text: str, command: str, *parts: str) -> None:
        """Runs a ``sage-cluster`` command in a terminal, using a configuration file that contains ``text``.

        Fails unless the command prints all ``parts`` within 20 seconds. The prompt is never answered.

        | Command Should Prompt | head: {host: a} | stop | Stop the cluster |
        """
        require_own_managers("command line")
        path = self._create_config_file(text).path
        StatePaths.for_config(path).wanted.write_text("{")  # a truncated file must not block any command
        argv = [sys.executable, "-m", "sage_cluster.cli", "--config", str(path), *shlex.split(command)]
        master_fd, slave_fd = pty.openpty()
        process = subprocess.Popen(argv, stdin=slave_fd, stdout=slave_fd, stderr=slave_fd, start_new_session=True)
        os.close(slave_fd)
        kill_timer = threading.Timer(PROMPT_TIMEOUT_SECONDS, process.kill)
        kill_timer.start()
        output = ""
        with suppress(OSError):  # the command has exited
            while any(part not in output for part in parts):
                output += os.read(master_fd, 4096).decode(errors="replace")
        kill_timer.cancel()
        process.kill()
        process.wait()
        os.close(master_fd)
        if missing_parts := [part for part in parts if part not in output]:
            raise AssertionError(
                f"'{command}' showed '{output}' at a terminal, should ask '{format_for_message(missing_parts)}'"
            )

    @keyword(tags=[CHECK_TAG])
    def concurrent_edit_should_not_be_lost(self) -> None:
        """Sets a key while a text editor saves the same configuration file. Fails if either change is lost.

        | Concurrent Edit Should Not Be Lost |
        """
        manager = self._create_config_file("head: {host: a}\n")

        class DictThatEditsConfigFile(dict[str, str]):
            """A dict that modifies the configuration file when its items are read.

            This simulates a text editor that saves the file after the manager has read it, but before the manager
            writes it.
            """

            def items(self) -> Any:  # noqa: ANN401 - overrides dict.items
                if "editor" not in manager.path.read_text():
                    manager.path.write_text("head: {host: a}\nssh: {user: editor}\n")
                return super().items()

        manager.set("head.env", DictThatEditsConfigFile(NAME="value"))
        manager.get("head.env").clear()  # changing a returned value must not change the configuration
        actual = manager.get("head.env"), manager.get("ssh.user")
        if actual != (expected := ({"NAME": "value"}, "editor")):
            raise AssertionError(f"the two values were {actual}, should be {expected}")

    @keyword(tags=[CHECK_TAG])
    def imported_config_should_equal(self, text: str, expected: str) -> None:
        """Imports another tool's cluster file, whose content is ``text``.

        Fails unless the resulting configuration equals ``expected``, given as YAML.

        | Imported Config Should Equal | pool: {hosts: [a, b]} | {head: {host: a}, workers_ssh_hosts: [{host: b}]} |
        """
        source_path = self._create_config_file(text).path
        imported_path = create_config_manager(source_path.with_name(f"new-{source_path.name}")).import_config(
            source_path
        )
        actual, expected_data = yaml.safe_load(imported_path.read_text()), yaml.safe_load(expected)
        # Rows may omit the keys that every new file has.
        expected_with_version = {FORMAT_VERSION_KEY: CONFIG_FORMAT_VERSION, **expected_data}
        expected_with_defaults = {
            **expected_with_version,
            "cluster": INITIAL_CLUSTER_SECTION | expected_data.get("cluster", {}),
        }
        if actual not in (expected_data, expected_with_version, expected_with_defaults):
            raise AssertionError(f"the configuration was {actual}, should be {expected_data}")

    @keyword(tags=[CHECK_TAG])
    def first_listed_config_file_should_be_used(self, *paths: str) -> None:
        """Checks which configuration file ``sage-cluster`` prefers when several exist.

        Creates a configuration file at each of ``paths`` in a temporary home directory. Fails unless the first is used.

        If the first path is not under ``.sage``, it is passed in ``$SAGE_CONFIG``.

        | First Listed Config File Should Be Used | .sage/config.yaml | .sage/cluster.yaml |
        """
        home = self._create_config_file("").path.with_suffix(".home")
        for path in paths:
            (home / path).parent.mkdir(parents=True, exist_ok=True)
            (home / path).write_text("head: {host: a}\n")
        expected = str(home / paths[0])
        environ = {"HOME": str(home), "SAGE_CONFIG": None if paths[0].startswith(".sage/") else expected}
        actual = CliRunner(env=environ).invoke(main, ["config", "path"]).stdout.strip()
        if actual != expected:
            raise AssertionError(f"the configuration was '{actual}', should be '{expected}'")

    @keyword(tags=[CHECK_TAG])
    def python_api_call_should_reject_option(self, command: str, value: str, *parts: str) -> None:
        """Checks that a Python method of the cluster manager rejects an invalid keyword argument.

        ``command`` is the method's name. ``value`` is the argument, written in YAML as ``name: value``. Fails unless
        the call is rejected with an error containing all ``parts``. Needs no lab.

        | Python Api Call Should Reject Option | stop_cluster | force: "no" | True or False |
        """
        cluster = create_cluster_manager(self._create_config_file("head: {host: no-such-node}\n").path, lambda *_: None)
        try:
            getattr(cluster, command)(**parse_value(command, value))
        except (TypeError, ValueError) as error:
            if missing_parts := [part for part in parts if part not in str(error)]:
                raise AssertionError(
                    f"the error was '{error}', should contain '{format_for_message(missing_parts)}'"
                ) from error
        else:
            raise AssertionError(f"{command} with {value} was accepted, should be refused")

    @keyword(tags=[CHECK_TAG])
    def python_api_call_should_leave_all_workers_unchanged(self, command: str, value: str) -> None:
        """Calls a Python method of the worker manager, and checks that no worker is affected.

        ``command`` is the method's name. ``value`` is a keyword argument, written in YAML as ``name: value``. Fails
        unless the call succeeds without acting on any worker. Needs no lab.

        | Python Api Call Should Leave All Workers Unchanged | stop_workers | names: [] |
        """
        worker_manager = create_cluster_manager(
            self._create_config_file("workers_ssh_hosts: no-such-node\n").path, lambda *_: None
        ).workers
        result = getattr(worker_manager, command)(**parse_value(command, value))
        if result.nodes or not result.success:
            affected_nodes = [node.name for node in result.nodes]
            raise AssertionError(f"{command} with {value} touched {affected_nodes}, should be none: {result.message}")

    def _create_config_file(self, text: str) -> ConfigManager:
        directory = self.context.get_results_directory() / "configurations"
        directory.mkdir(parents=True, exist_ok=True)
        path = directory / f"{len(list(directory.glob('*.yaml'))) + 1:03d}.yaml"
        path.write_text(text, encoding="utf-8")
        path.chmod(FIXTURE_FILE_PERMISSIONS)
        os.chown(path, FIXTURE_FILE_OWNER_UID, -1)
        path.with_name(f".{path.name}.new").write_text("what a killed writer left")
        state_paths = StatePaths.for_config(path)
        Journal(path).record("earlier")
        state_paths.journal.replace(state_paths.rotated_journal)  # simulates a rotation
        Journal(path.with_suffix(".yml")).record("on another cluster")  # a cluster with a similar file name
        Journal(path).record("later", time="then")
        logger.info(f"{path}:\n{text}")
        return create_config_manager(path)

    @staticmethod
    def _assert_file_matches(path: Path, expected_text: str) -> None:
        if (text := path.read_bytes().decode()) != expected_text:  # reading bytes preserves the line endings
            raise AssertionError(f"the file was {text!r}, should be {expected_text!r}")
        if (mode := path.stat().st_mode & 0o777) != FIXTURE_FILE_PERMISSIONS:
            raise AssertionError(f"the mode of the file was {mode:o}, should be {FIXTURE_FILE_PERMISSIONS:o} as before")
        if (owner := path.stat().st_uid) != FIXTURE_FILE_OWNER_UID and FIXTURE_FILE_OWNER_UID >= 0:
            raise AssertionError(
                f"the owner of the file was user {owner}, should be {FIXTURE_FILE_OWNER_UID} as before"
            )


@contextmanager
def _expect_config_error(message_if_accepted: str, *expected_texts: str) -> Iterator[None]:
    """Expect the block to raise a ConfigError that contains all ``expected_texts``."""
    try:
        yield
    except ConfigError as error:
        logger.info(str(error))
        if missing_parts := [part for part in expected_texts if part not in str(error)]:
            raise AssertionError(
                f"the error was '{error}', should contain '{format_for_message(missing_parts)}'"
            ) from error
    else:
        raise AssertionError(f"{message_if_accepted}, should be refused")
