"""Parses and edits the configuration's worker lists, including the string form "host1:22,[::1]:2222"."""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable, Mapping
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, Field, ValidationError

from sage_cluster.config.node_settings import NodeSettings
from sage_cluster.config.values import (
    COERCE_NUMBER_TO_STRING,
    MAX_NODE_NAME_LENGTH_IN_PATH,
    VALID_HOST_DESCRIPTION,
    VALID_PORT_DESCRIPTION,
    Host,
    Port,
    SingleLineText,
)
from sage_cluster.errors import ConfigError

DEFAULT_SSH_PORT = 22
WorkerIdentity = tuple[str, int, str]
ADDRESS_FORMAT_ADVICE = "name it as host:port, such as worker-1:22, or as name=host:port where several are on one host"
NODE_NAME_DESCRIPTION = "a node's name (letters, digits, '.', '-', '_', ':')"
WORKER_LIST_DESCRIPTION = 'a list of {host, port}, or text such as "host1:22,[::1]:2222"'

_WORKER_ENTRY_PATTERN = re.compile(r"[^\s,\uff0c]+")
"""Matches one worker in a list separated by whitespace or commas, including Chinese commas."""

NodeName = Annotated[
    str,
    Field(pattern=r"^[A-Za-z0-9_\[][A-Za-z0-9._:%\]-]{0,270}$", description=NODE_NAME_DESCRIPTION),
    COERCE_NUMBER_TO_STRING,
]


class Worker(NodeSettings):
    """One worker's SSH address. All node settings are valid here too."""

    host: Host
    """Host name or IP address."""
    port: Port = DEFAULT_SSH_PORT
    """SSH port."""
    name: Annotated[NodeName | None, Field(description=NODE_NAME_DESCRIPTION)] = None
    """Node name. Default: the host, or host:port if another node already has that name."""

    @property
    def place(self) -> WorkerIdentity:
        """The (host, SSH port, name) tuple that identifies this worker. The name is "" if none is configured."""
        return self.host, self.port, self.name or ""

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def login(self) -> str:
        """The worker as "name=user@host:port"; name and user appear only if set."""
        return f"{self.name}=" * bool(self.name) + f"{self.user}@" * bool(self.user) + str(self)


def split_worker_address(text: str) -> dict[str, Any]:
    """Parse "[name=][user@]host[:port]" into a dict.

    The port defaults to 22. A non-numeric port is kept as a string, so that validation can report it later.

    Raises ValueError if a part is empty, or if an IPv6 address is not in brackets, which makes the port ambiguous.
    """
    name, equals_sign, user_and_address = text.rpartition("=")
    user, at_sign, address = user_and_address.rpartition("@")
    if (equals_sign and not name) or (at_sign and not user) or address.endswith(":"):
        raise ValueError(f"name=user@host:port with nothing left empty, got {text!r}")
    optional_fields = {key: value for key, value in (("name", name), ("user", user)) if value}
    bracket_match = re.fullmatch(r"\[([^\]]*)\](?::(.*))?", address)
    if bracket_match:
        host, port = bracket_match.groups()
    elif address.count(":") > 1:
        raise ValueError(f'an IPv6 address in brackets, such as "[::1]:22", got {text!r}')
    else:
        host, colon, port_text = address.partition(":")
        port = port_text if colon else None
    if port is None:
        return {"host": host, "port": DEFAULT_SSH_PORT, **optional_fields}
    is_port_numeric = port.isascii() and port.isdigit() and len(port) <= len("65535")
    return {"host": host, "port": int(port) if is_port_numeric else port, **optional_fields}


def parse_worker(text: str) -> Worker:
    """Parse a worker address such as "host", "host:port", "[::1]:port" or "user@host". Raises ConfigError."""
    try:
        address_fields = split_worker_address(text.strip())
    except ValueError as error:
        raise ConfigError(f"worker {text!r}: expected {error}", fix=ADDRESS_FORMAT_ADVICE) from error
    return make_worker(**address_fields)


def parse_workers(text: str) -> tuple[Worker, ...]:
    """Parse a comma-separated list of worker addresses. Raises ConfigError."""
    workers = tuple(parse_worker(part) for part in text.split(","))
    try:
        return check_no_duplicate_workers(workers)
    except ValueError as error:
        raise ConfigError(f"workers {text!r}: expected {error}", fix=ADDRESS_FORMAT_ADVICE) from error


def make_worker(host: str, port: int, **settings: Any) -> Worker:  # noqa: ANN401 - each is checked
    """Create and validate a worker. Raises ConfigError."""
    try:
        return Worker.model_validate({"host": host, "port": port, **settings})
    except ValidationError as error:
        first_error = error.errors(include_url=False)[0]
        invalid_field = first_error["loc"][0]
        expected_format = {"port": VALID_PORT_DESCRIPTION, "host": VALID_HOST_DESCRIPTION}.get(
            str(invalid_field), first_error["msg"]
        )
        value = {"host": host, "port": port, **settings}.get(str(invalid_field))
        raise ConfigError(
            f"{invalid_field} is {value!r}, expected {expected_format}",
            where=f"worker {host}:{port}",
            fix=ADDRESS_FORMAT_ADVICE,
        ) from error


def split_worker_addresses(value: object) -> object:
    """Convert a string or list of worker addresses to a list of dicts. Other values are returned unchanged."""
    entries = _WORKER_ENTRY_PATTERN.findall(value) if isinstance(value, str) else value
    if not isinstance(entries, list):
        return value
    return [split_worker_address(entry.strip()) if isinstance(entry, str) else entry for entry in entries]


def check_no_duplicate_workers(workers: tuple[Worker, ...]) -> tuple[Worker, ...]:
    """Check that no worker is listed twice, and return the workers. Raises ValueError for a duplicate."""
    seen_identities: set[WorkerIdentity] = set()
    for worker in workers:
        if worker.place in seen_identities:
            raise ValueError(f"each worker once, but {worker} is there twice: two on one host need names (name=host)")
        seen_identities.add(worker.place)
    return workers


def to_path_safe_name(name: str) -> str:
    """Make a node name safe for use in a directory name.

    Special characters become hyphens. A name longer than MAX_NODE_NAME_LENGTH_IN_PATH is replaced by its checksum.
    """
    safe_name = re.sub(r"[^A-Za-z0-9_.-]+", "-", name).strip("-")
    return safe_name if len(safe_name) <= MAX_NODE_NAME_LENGTH_IN_PATH else f"{zlib.crc32(name.encode()):08x}"


def choose_node_names(head_name: str, workers: Iterable[Worker]) -> dict[WorkerIdentity, str]:
    """Choose a node name for each worker. Return a mapping from (host, port, configured name) to node name.

    A worker without a configured name is named after its host. If that name is already taken, "host:port" is used.
    """
    workers = list(workers)
    used_names = {head_name, *(worker.name for worker in workers if worker.name)}
    name_by_identity = {}
    for worker in workers:
        name_by_identity[worker.place] = worker.name or (str(worker) if worker.host in used_names else worker.host)
        used_names.add(name_by_identity[worker.place])
    return name_by_identity


def assign_worker_names(worker_list: object, name_by_identity: Mapping[WorkerIdentity, str]) -> object:
    """Write explicit names into a worker list, and return the resulting list.

    ``name_by_identity`` maps workers to the names that they should get. A comma-separated string becomes a list of
    dicts if any of its workers gets a name.
    """
    if not any(_parse_worker_identity(entry) in name_by_identity for entry in _split_worker_list(worker_list)):
        return worker_list
    updated_entries = []
    for entry in _split_worker_list(worker_list):
        name = name_by_identity.get(_parse_worker_identity(entry))
        entry_fields = split_worker_address(entry.strip()) if isinstance(entry, str) else entry
        updated_entries.append(
            {**entry_fields, "name": name} if name else entry_fields if isinstance(worker_list, str) else entry
        )
    return updated_entries


def add_to_worker_list(worker_list: object, worker: Worker) -> object:
    """Return a worker list with one worker appended. The list keeps its format, such as a comma-separated string."""
    if isinstance(worker_list, str):
        entries = list(_WORKER_ENTRY_PATTERN.finditer(worker_list))
        if not entries:
            return worker.login
        last_entry_end = entries[-1].end()
        separator = worker_list[entries[-2].end() : entries[-1].start()] if len(entries) > 1 else ","
        return f"{worker_list[:last_entry_end]}{separator}{worker.login}{worker_list[last_entry_end:]}"
    entries = worker_list if isinstance(worker_list, list) else []
    if entries and all(isinstance(entry, str) for entry in entries):
        return [*entries, worker.login]
    optional_fields = {key: setting for key in ("name", "user") if (setting := getattr(worker, key))}
    return [*entries, {"host": worker.host, "port": worker.port, **optional_fields}]


def remove_from_worker_list(worker_list: object, worker: Worker) -> object:
    """Return a worker list with one worker removed. The list keeps its format, such as a comma-separated string."""
    if not isinstance(worker_list, str):
        return (
            [entry for entry in _split_worker_list(worker_list) if _parse_worker_identity(entry) != worker.place]
            if worker_list
            else worker_list
        )
    entries = list(_WORKER_ENTRY_PATTERN.finditer(worker_list))
    for index, entry in enumerate(entries):
        if _parse_worker_identity(entry[0]) == worker.place:
            removal_start = entries[index - 1].end() if index else entry.start()
            removal_end = entries[1].start() if index == 0 and len(entries) > 1 else entry.end()
            return worker_list[:removal_start] + worker_list[removal_end:]
    return worker_list


def _split_worker_list(value: object) -> list[Any]:
    if isinstance(value, str):
        return _WORKER_ENTRY_PATTERN.findall(value)
    return value if isinstance(value, list) else []


def _parse_worker_identity(entry: object) -> WorkerIdentity:
    """Return the (host, port, name) tuple that identifies an entry of a validated worker list."""
    return Worker.model_validate(split_worker_address(entry.strip()) if isinstance(entry, str) else entry).place


WorkerList = Annotated[
    tuple[Worker, ...] | None,
    BeforeValidator(split_worker_addresses),
    AfterValidator(lambda workers: workers and check_no_duplicate_workers(workers)),
    Field(description=WORKER_LIST_DESCRIPTION),
]


class WorkerGroup(NodeSettings):
    """Workers with shared settings. All node settings are valid here too."""

    hosts: WorkerList = None
    """The workers of this group, in the same format as `workers_ssh_hosts`."""


WorkerGroups = Annotated[dict[SingleLineText, WorkerGroup], Field(description="a mapping of group names to settings")]
