"""Loads, validates and safely edits the configuration file."""

from __future__ import annotations

import copy
import os
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from importlib import resources
from pathlib import Path
from typing import Any, TypeVar

import sage_cluster.config
from sage_cli.formats import CONFIG_FORMAT_VERSION, UPGRADE_ADVICE, describe_unsupported_format
from sage_cluster.config.check import format_value, reject_empty_document, reject_skipped_entries, validate_document
from sage_cluster.config.document import Document, parse, read_text
from sage_cluster.config.edit import are_strictly_equal, edit_yaml, to_plain_data
from sage_cluster.config.exposure import get_default_token_path
from sage_cluster.config.foreign import convert_foreign_file, make_foreign_format_error, read_foreign_file
from sage_cluster.config.importers.ansible_ini import is_ini_inventory
from sage_cluster.config.locations import find_default_path
from sage_cluster.config.migration import find_stored_key, migrate_key
from sage_cluster.config.schema import Config
from sage_cluster.config.workers import (
    DEFAULT_SSH_PORT,
    Worker,
    add_to_worker_list,
    assign_worker_names,
    choose_node_names,
    make_worker,
    remove_from_worker_list,
)
from sage_cluster.errors import ConfigError, NewerFormatError
from sage_cluster.state.writing import ConcurrentWriteError, get_file_version, lock_for_writing, write_text_atomically

LOCK_TIMEOUT_SECONDS = 10.0
COMMENTED_AUTH_SETTING = "# auth: true "

ConfigData = dict[str, Any]
ResultT = TypeVar("ResultT")


class ConfigManager:
    """Reads and edits a configuration file. Several threads, managers and processes may use the file concurrently.

    ``config_path`` defaults to $SAGE_CONFIG, and then to ~/.sage/config.yaml. If only ~/.sage/cluster.yaml exists, that
    file is used instead. ``lock_timeout`` is the number of seconds that an update waits for another writer.

    Reading a missing file raises ConfigNotFoundError, which is also a FileNotFoundError. An unusable file raises
    ConfigError. ConfigBusyError means that another writer held the lock. A method that raises leaves the file
    unchanged.
    """

    def __init__(
        self, config_path: str | os.PathLike[str] | None = None, *, lock_timeout: float = LOCK_TIMEOUT_SECONDS
    ) -> None:
        if config_path is not None and not os.fspath(config_path):
            raise ConfigError("the path of the configuration file is empty", fix="name a file, or leave it out")
        selected_path = config_path or os.environ.get("SAGE_CONFIG") or find_default_path()
        self._path = Path(os.path.abspath(os.path.expanduser(selected_path)))  # noqa: PTH100, PTH111 - keeps symbolic links
        self._lock_timeout = lock_timeout
        self._cache_entry: tuple[tuple[int, ...], Document, Config] | None = None
        self._cache_lock = threading.Lock()

    @property
    def path(self) -> Path:
        """The file's absolute path."""
        return self._path

    config_path = path
    """An alias of ``path``, for compatibility with SAGE."""

    @property
    def model(self) -> Config:
        """The validated configuration, as returned by ``load()``."""
        return self.load()

    def load(self) -> Config:
        """Load and validate the configuration, and fill in defaults. The result is cached until the file changes."""
        document, config = self._load_document_and_config()
        reject_empty_document(self._path, document)
        return config

    def validate(self) -> Config:
        """Load the configuration with stricter checks than `load`.

        Raises ConfigError if hosts are listed under an unknown key, or if a setup command is unsafe. `load` just skips
        such hosts and commands.
        """
        document, config = self._load_document_and_config()
        reject_empty_document(self._path, document)
        reject_skipped_entries(self._path, document, config)
        return config

    def load_config(self) -> ConfigData:
        """Validate the configuration file, and return its content as a dict. Defaults are not filled in."""
        return self._copy_document_data(self._load_document_and_config()[0])

    def get_head_config(self) -> ConfigData:
        """Return the ``head`` section with defaults filled in."""
        return self.load().head.model_dump(mode="json")

    def get_worker_config(self) -> ConfigData:
        """Return the ``worker`` section with defaults filled in."""
        return self.load().worker.model_dump(mode="json")

    def get_ssh_config(self) -> ConfigData:
        """Return the ``ssh`` section with defaults filled in."""
        return self.load().ssh.model_dump(mode="json")

    def get_remote_config(self) -> ConfigData:
        """Return the ``remote`` section with defaults filled in."""
        return self.load().remote.model_dump(mode="json")

    def get_workers_ssh_hosts(self) -> list[tuple[str, int]]:
        """Return a (host, SSH port) pair for each worker, in the order of the configuration file."""
        return [(worker.host, worker.port) for worker in self.load().workers]

    def get(self, key: str, default: Any = None) -> Any:  # noqa: ANN401 - a value of the file
        """Return the value of a dotted key such as ``head.head_port``.

        If the file does not set the key, return the schema's default. If the schema has none, return ``default``.
        """
        document, config = self._load_document_and_config()
        for source in (document.data, config.model_dump(mode="json")):
            value: Any = source
            for part in _split_key(key):
                if (key_or_index := _find_key_or_index(value, part)) is None:
                    break
                value = value[key_or_index]
            else:
                return copy.deepcopy(value)
        return default

    def set(self, key: str, value: Any) -> None:  # noqa: ANN401 - a value of the file
        """Set a dotted key, creating missing sections. This works even if the key's current value is invalid."""
        parts = _split_key(key)

        def set_value(data: ConfigData, _: Document) -> None:
            parent: Any = data
            for depth, part in enumerate(parts[:-1], start=1):
                if isinstance(parent, dict):
                    parent[part] = _expand_to_mapping(parent.get(part), parts[:depth])
                parent = parent[_require_settable_key(parent, part, key, self._path)]
            parent[_require_settable_key(parent, find_stored_key(data, parts)[-1], key, self._path)] = value

        self._update_file(set_value)

    def unset(self, key: str) -> bool:
        """Remove a dotted key from the file, so that its default applies. Returns False if the key was not set."""
        parts = _split_key(key)

        def remove_key(data: ConfigData, _: Document) -> bool:
            parent: Any = data
            for part in parts[:-1]:
                parent = None if (key_or_index := _find_key_or_index(parent, part)) is None else parent[key_or_index]
            is_present = isinstance(parent, dict) and (name := find_stored_key(data, parts)[-1]) in parent
            if is_present:
                del parent[name]
            return is_present

        return self._update_file(remove_key)

    def add_worker_ssh_host(
        self, host: str, port: int = DEFAULT_SSH_PORT, *, name: str | None = None, user: str | None = None
    ) -> bool:
        """Add a worker to the configuration file. Returns False if the worker is already listed.

        The worker list keeps its format, such as a comma-separated string. ``name`` is written only if it differs from
        the worker's default name. Pass ``user`` if the worker has a different SSH user than the other nodes. Raises
        ConfigError, for example if another node has the same name.
        """

        def add_worker(data: ConfigData, document: Document) -> bool:
            config = validate_document(self._path, document)
            worker, unnamed_worker = make_worker(host, port, name=name), make_worker(host, port, user=user)
            if config.configured(worker) is not worker:
                return False
            config.name_of(worker)  # raises if the name is taken
            default_name = config.worker_names([unnamed_worker])[unnamed_worker.place]
            section, key = _locate_worker_lists(data)[0]
            entry = unnamed_worker if name in (None, default_name) else unnamed_worker.model_copy(update={"name": name})
            section[key] = add_to_worker_list(section.get(key), entry)
            return True

        return self._update_file(add_worker)

    def remove_worker_ssh_host(self, host: str, port: int = DEFAULT_SSH_PORT, *, name: str | None = None) -> bool:
        """Remove a worker from the configuration file. Returns False if the worker is not listed.

        ``name`` is required if several workers share the host and port. The other workers keep their names.
        """
        worker = self.load().configured(make_worker(host, port, name=name))
        self._pin_worker_names_before_removal(worker)

        def remove_worker(data: ConfigData, document: Document) -> bool:
            if worker.place not in validate_document(self._path, document).worker_names():
                return False
            list_locations = _locate_worker_lists(data)
            for section, key in list_locations:
                if key in section:
                    section[key] = remove_from_worker_list(section[key], worker)
            top_level_worker_list = data.get("workers_ssh_hosts")
            if top_level_worker_list and "workers" in [key for section, key in list_locations if not section.get(key)]:
                # Otherwise the list ignored so far would take effect, and suddenly add its workers.
                data["workers_ssh_hosts"] = type(top_level_worker_list)()
            return True

        return self._update_file(remove_worker)

    def save_config(self, config: Mapping[str, Any]) -> None:
        """Replace the file's settings with ``config``, creating the file if needed.

        Keys that stay in the file keep their comments. If another process has edited the file since ``config`` was
        loaded, its edits are lost. Use ``set`` to change a single value safely.
        """

        def replace_data(data: ConfigData, _: Document) -> None:
            data.clear()
            data.update(config)

        self._update_file(replace_data, create_if_missing=True)

    def create_default_config(self, *, auth: bool = True) -> Path:
        """Create a default configuration file and return its path. Raises ConfigError if the file has content.

        The file shows the defaults as comments, and only its owner can read it. ``auth=False`` turns the token off.
        """
        text = resources.files(sage_cluster.config).joinpath("default.yaml").read_text("utf-8")
        return self._create_file(text if auth else text.replace(COMMENTED_AUTH_SETTING, "auth: false  "))

    def import_config(self, source: str | os.PathLike[str], *, pool: str = "", auth: bool = True) -> Path:
        """Convert another tool's cluster file to a new configuration file, and return the new file's path.

        The source can come from Ray's cluster launcher, SkyPilot, SAGE or Ansible. Settings that were not converted are
        listed in comments. ``pool`` selects a SkyPilot pool or an Ansible group. ``auth`` has the same meaning as in
        `create_default_config`.

        Raises ConfigError if the source lists no machines, or if the configuration file has content.
        """
        path = Path(source).expanduser()
        auth_settings = None if auth else {"auth": False}
        text = convert_foreign_file(str(path), read_foreign_file(path), pool, auth_settings)
        try:
            return self._create_file(text)
        except ConfigError as error:
            error.add_note(f"{path} was not imported")
            raise

    def require_token(self) -> bool:
        """Enable token authentication, effective at the next cluster start. Returns False if it is already enabled."""
        if self.load().cluster.auth_token_path:
            return False
        self.unset("cluster.auth")
        return True

    def _create_file(self, text: str) -> Path:
        with lock_for_writing(self._path, self._lock_timeout) as locked_path:
            if os.path.lexists(locked_path) and not (locked_path.is_file() and locked_path.stat().st_size == 0):
                raise ConfigError("is there already", where=str(self._path), fix="edit it, or move it away first")
            validate_document(self._path, parse(self._path, text))
            write_text_atomically(locked_path, text, private=True)
        return self._path

    def _load_document_and_config(self) -> tuple[Document, Config]:
        with self._cache_lock:
            # Stat before reading: a change in between then causes a second read, never a stale result.
            file_version = get_file_version(self._path)
            if self._cache_entry is None or not file_version or self._cache_entry[0] != file_version:
                self._cache_entry = (file_version, *parse_config(self._path, read_text(self._path)))
            return self._cache_entry[1:]

    def _pin_worker_names_before_removal(self, worker: Worker) -> None:
        """Keep the other workers from being renamed when ``worker`` is removed.

        A worker's default name can depend on the other workers, such as those on the same host. If the removal would
        change such a name, the current name is written to the configuration file as an explicit ``name``.
        """

        def pin_names(data: ConfigData, document: Document) -> None:
            config = validate_document(self._path, document)
            current_names = config.worker_names()
            names_after_removal = choose_node_names(
                config.head.host,
                (other_worker for other_worker in config.workers if other_worker.place != worker.place),
            )
            if names_to_keep := {
                worker_identity: current_names[worker_identity]
                for worker_identity, name in names_after_removal.items()
                if name != current_names[worker_identity]
            }:
                for section, key in _locate_worker_lists(data):
                    section[key] = assign_worker_names(section.get(key), names_to_keep)

        self._update_file(pin_names)

    def _update_file(
        self, edit_data: Callable[[ConfigData, Document], ResultT], *, create_if_missing: bool = False
    ) -> ResultT:
        """Lock the file, call ``edit_data`` to edit its data, and save the file. Return what ``edit_data`` returns."""
        if not create_if_missing:
            # Fail before locking, which would create a directory and a lock file for a missing configuration.
            read_text(self._path)
        with lock_for_writing(self._path, self._lock_timeout) as locked_path:
            while True:
                file_version = get_file_version(locked_path)
                is_new_file = create_if_missing and not os.path.lexists(locked_path)
                old_document = parse(self._path, "" if is_new_file else read_text(self._path))
                if problem := describe_unsupported_format(old_document.data, CONFIG_FORMAT_VERSION):
                    raise NewerFormatError(problem, where=str(self._path), fix=UPGRADE_ADVICE)
                data = self._copy_document_data(old_document)
                result = edit_data(data, old_document)
                new_data = to_plain_data(data, self._path)
                if are_strictly_equal(new_data, old_document.data) and not is_new_file:
                    return result
                new_document = self._edit_document(old_document, new_data)
                self._validate_edited_document(old_document, new_document)
                try:
                    write_text_atomically(locked_path, new_document.text, expected_file_version=file_version)
                except ConcurrentWriteError:
                    continue  # redo the change on the text that an editor has just saved
                return result

    def _validate_edited_document(self, old_document: Document, new_document: Document) -> None:
        try:
            validate_document(self._path, new_document)
        except ConfigError as error:
            with suppress(ConfigError):  # a file that was invalid before the edit keeps the advice to correct it
                validate_document(self._path, old_document)
                error.fix = "give a valid value; nothing was changed"
            raise

    def _edit_document(self, old_document: Document, new_data: ConfigData) -> Document:
        edit_error: ConfigError | None = None
        try:
            new_document = parse(
                self._path, edit_yaml(old_document.text, old_document.root, old_document.data, new_data)
            )
            if are_strictly_equal(new_document.data, new_data):
                return new_document
        except ConfigError as error:
            edit_error = error
        raise ConfigError(
            "the change cannot be written to the file, perhaps because of an alias (*name) there",
            where=str(self._path),
            fix="make this change in an editor; the file is unchanged",
        ) from edit_error

    def _copy_document_data(self, document: Document) -> ConfigData:
        # The copy expands YAML aliases, so that changing one value cannot change another.
        data: ConfigData = to_plain_data(document.data, self._path)
        return data


def parse_config(path: Path, text: str) -> tuple[Document, Config]:
    """Parse and validate ``text`` as if the configuration file at ``path`` held it. Raises ConfigError."""
    if is_ini_inventory(text):
        raise make_foreign_format_error(path, "ansible")
    document = parse(path, text)
    return document, validate_document(path, document).with_default_token(get_default_token_path(path))


def _locate_worker_lists(data: ConfigData) -> list[tuple[ConfigData, str]]:
    """Return the locations of the worker lists that the configuration uses, as (mapping, key) pairs.

    For example, ``ssh.workers`` is returned as ``(data["ssh"], "workers")``. New workers belong in the first list.
    """
    ssh_section = data.get("ssh") or {}
    uses_ssh_section = ssh_section.get("workers") or (
        ssh_section.get("workers") is not None and not data.get("workers_ssh_hosts")
    )
    groups = (data.get("worker_groups") or {}).values()
    return [
        (ssh_section, "workers") if uses_ssh_section else (data, "workers_ssh_hosts"),
        *((group, "hosts") for group in groups if "hosts" in group),
    ]


def _split_key(key: str) -> list[str]:
    """Split a dotted key into its parts."""
    if not all(key.split(".")):
        raise ConfigError(f"the key is {key!r}, expected a dotted name, such as head.head_port")
    return migrate_key(key).split(".")


def _expand_to_mapping(value: object, key_parts: list[str]) -> object:
    """Convert a configuration value to a mapping, so that a key can be set in it.

    None becomes ``{}``. A job given as a string becomes ``{"entrypoint": value}``, and a health check becomes
    ``{"command": value}``. Other values are returned unchanged.
    """
    if isinstance(value, str) and key_parts[:-1] == ["work", "jobs"]:
        return {"entrypoint": value}
    if isinstance(value, str) and key_parts[-1] == "health_check":
        return {"command": value}
    return {} if value is None else value


def _find_key_or_index(container: object, key_part: str) -> str | int | None:
    """Look up one part of a dotted key in a dict or list. Return the matching key or index, or None."""
    if isinstance(container, list) and key_part.isdecimal() and int(key_part) < len(container):
        return int(key_part)
    return key_part if isinstance(container, dict) and key_part in container else None


def _require_settable_key(container: object, key_part: str, dotted_key: str, config_path: Path) -> str | int:
    if isinstance(container, dict):
        return key_part
    if (key_or_index := _find_key_or_index(container, key_part)) is not None:
        return key_or_index
    raise ConfigError(
        f"{dotted_key} cannot be set: {key_part!r} is in {format_value(container)}, "
        "expected a mapping or a longer list",
        where=str(config_path),
        fix="set the value above it first",
    )
