"""Validates a configuration file.

All problems are reported in a single error, which gives the line, key and expected value for each.
"""

from __future__ import annotations

import difflib
import reprlib
import threading
import warnings
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple, get_args, get_origin

from pydantic import BaseModel, ValidationError
from pydantic.fields import FieldInfo

from sage_cli.formats import CONFIG_FORMAT_VERSION, FORMAT_VERSION_KEY, UPGRADE_ADVICE, describe_unsupported_format
from sage_cluster.config.document import Document, KeyPath
from sage_cluster.config.foreign import detect_foreign_format, make_foreign_format_error
from sage_cluster.config.migration import find_stored_key, migrate_config, migrate_key
from sage_cluster.config.misspelt_guards import find_meant_guard
from sage_cluster.config.node_settings import NodeSettings
from sage_cluster.config.schema import Config, is_loopback
from sage_cluster.config.setup_guard import SkippedCommand, find_unsafe_setup_commands, remove_skipped_commands
from sage_cluster.config.shell.redaction import redact_secrets
from sage_cluster.config.unexpanded import iter_unexpanded_variable_warnings
from sage_cluster.config.unread_hosts import find_unknown_keys_with_hosts
from sage_cluster.errors import ConfigError, NewerFormatError
from sage_cluster.on_node.starting.ray_arguments import get_gpu_count_error, get_worker_port_warning

MAX_SHOWN_VALUE_LENGTH = 80
BOOLEAN_STRINGS = frozenset({"true", "false", "yes", "no", "on", "off"})
PYDANTIC_INVALID_KEY_MARKER = "[key]"
"""The marker that pydantic adds to an error's location when a mapping's key is invalid, rather than its value."""

_issued_warnings: set[tuple[str, str]] = set()
_issued_warnings_lock = threading.Lock()


class ConfigWarning(UserWarning):
    """A warning that the configuration file contains an unknown key or an outdated setting."""


class _UnknownKey(NamedTuple):
    key: KeyPath
    suggestion: str
    meant_guard: KeyPath


def validate_document(path: Path, document: Document) -> Config:
    """Validate a parsed configuration file and return it as a `Config`.

    Warns once about each unknown key, but refuses a misspelling of a key that guards security or data. Unsafe setup
    commands are removed from the result, with a warning.

    Raises a single ConfigError that lists all problems.
    """
    if foreign_format := detect_foreign_format(document.data):
        raise make_foreign_format_error(path, foreign_format)
    if format_error := describe_unsupported_format(document.data, CONFIG_FORMAT_VERSION):
        raise NewerFormatError(format_error, where=str(path), fix=UPGRADE_ADVICE)
    data, migration_notes = migrate_config(document.data)
    try:
        config = Config.model_validate(data)
    except ValidationError as error:
        problems = [
            _format_validation_error(path, document, tuple(validation_error["loc"]), validation_error)
            for validation_error in error.errors(include_url=False)
        ]
        raise ConfigError(
            "\n  ".join(["the configuration cannot be used:", *problems]),
            where=str(path),
            fix="correct the file; nothing was changed",
        ) from error
    _reject_misspelt_guards(path, document)
    for section, note in migration_notes:
        _warn_once(
            path, note, f"{path}:{document.get_line_number((section, 'ray_args'))}: in {section}.ray_args, {note}"
        )
    for text in iter_unexpanded_variable_warnings(config):
        _warn_once(path, text, f"{path}: {text}")
    _warn_about_unknown_keys(path, document)
    unsafe_setup_commands = find_unsafe_setup_commands(document)
    for unsafe_command in unsafe_setup_commands:
        text = _format_skipped_command(path, document, unsafe_command)
        _warn_once(path, text, text)
    return (
        Config.model_validate(remove_skipped_commands(data, unsafe_setup_commands)) if unsafe_setup_commands else config
    )


def reject_empty_document(path: Path, document: Document) -> None:
    """Raise ConfigError if the file has no settings. Its defaults would direct every command at this machine."""
    if not document.data.keys() - {FORMAT_VERSION_KEY}:
        raise ConfigError(
            "has no settings",
            where=str(path),
            fix="restore the file, or name the head: sage-cluster config set head.host HOST",
        )


def _reject_misspelt_guards(path: Path, document: Document) -> None:
    if problems := [
        f"{path}:{document.get_line_number(key)}: {format_key_path(key)} is not a known key; "
        f"did you mean {format_key_path(meant_guard)}?"
        for key, _, meant_guard in _find_unknown_keys(Config, document.data)
        if meant_guard
    ]:
        raise ConfigError(
            "\n  ".join(["a setting that guards security or data would be ignored:", *problems]),
            where=str(path),
            fix="correct or remove the key; nothing was changed",
        )


def reject_skipped_entries(path: Path, document: Document, config: Config) -> None:
    """Raise ConfigError if the configuration lists hosts under an unknown key, or has unsafe setup commands.

    `validate_document` only skips such entries with a warning, so that `status` and `stop` still work with the file.
    This function is the stricter check.
    """
    problems = [
        _format_skipped_command(path, document, skipped_command)
        for skipped_command in find_unsafe_setup_commands(document)
    ]
    unknown_keys = [(key, suggestion) for key, suggestion, _ in _find_unknown_keys(Config, document.data)]
    problems += [
        f"{path}:{document.get_line_number(key)}: {format_key_path(key)} is not read, and neither is any "
        "host in it; name the head in "
        "head.host and the workers in workers_ssh_hosts"
        for key in find_unknown_keys_with_hosts(config, document, unknown_keys)
    ]
    if problems:
        raise ConfigError(
            "\n  ".join(["the configuration is not used as it is written:", *problems]),
            where=str(path),
            fix="correct these entries; status and stop work meanwhile",
        )


def _format_skipped_command(path: Path, document: Document, skipped_command: SkippedCommand) -> str:
    consequence = (
        "only its parts that prepare the environment are run" if skipped_command.safe_parts else "it is not run"
    )
    return (
        f"{path}:{document.get_line_number(skipped_command.key)}: "
        f"{format_key_path(skipped_command.key)} is {redact_secrets(skipped_command.command)!r}, "
        f"which {skipped_command.reason}, so {consequence}; {skipped_command.fix}"
    )


def iter_setting_warnings(config: Config) -> Iterator[str]:
    """Yield a warning for each setting that is valid but probably a mistake. Each warning suggests a fix."""
    head = config.head
    if head.dashboard and not is_loopback(head.dashboard_host) and not config.cluster.auth_token_path:
        yield (
            f"head.dashboard_host is {head.dashboard_host}: Ray's dashboard has no login, so anyone who reaches "
            f"port {head.dashboard_port} there can run code as the cluster's user; set "
            "cluster.auth to true, or set this to 127.0.0.1, "
            f"and forward the port with 'ssh -L {head.dashboard_port}:127.0.0.1:{head.dashboard_port} {head.host}'"
        )
    if not config.cluster.auth and config.cluster.auth_token_path:
        yield "cluster.auth is false, but Ray requires the token of cluster.auth_token_path; remove one of the keys"
    ports = {"head_port": head.head_port, **({"dashboard_port": head.dashboard_port} if head.dashboard else {})}
    for key, port in ports.items():
        if port == head.ssh_port:
            yield f"head.{key} is {port}, as head.ssh_port is: unless SSH is port-forwarded, change one of them"
    settings_by_worker = {
        config.names_by_place[worker.place]: config.worker_settings(worker) for worker in config.workers
    }
    settings_by_node: dict[str, NodeSettings] = {head.host: head, **settings_by_worker}
    nodes_by_problem: dict[str, list[str]] = {}
    for name, node_settings in settings_by_node.items():
        gpu_warning = get_gpu_count_error(node_settings.num_gpus, node_settings.ray_args, node_settings.env)
        for problem in filter(
            None, (gpu_warning, get_worker_port_warning(node_settings.num_cpus, node_settings.ray_args))
        ):
            nodes_by_problem.setdefault(problem, []).append(name)
    yield from (f"{', '.join(names)}: {problem}" for problem, names in nodes_by_problem.items())


def format_key_path(key: Sequence[object]) -> str:
    """Format a key path in dotted notation, such as ``workers_ssh_hosts[1].port``."""
    text = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in key)
    return text.removeprefix(".")


def format_value(value: object) -> str:
    """Format a value for an error message, truncating it if it is long."""
    text = repr(value) if isinstance(value, str | int | float | None) else reprlib.repr(value)
    return text if len(text) <= MAX_SHOWN_VALUE_LENGTH else f"{text[:MAX_SHOWN_VALUE_LENGTH]}..."


def _format_validation_error(
    path: Path, document: Document, key: tuple[Any, ...], validation_error: Mapping[str, Any]
) -> str:
    validator_exception = validation_error.get("ctx", {}).get("error")
    field_description = _describe_expected_value(key)
    expected_value_text = (
        str(validator_exception)
        if validator_exception
        else (field_description or validation_error["msg"].removeprefix("Input should be "))
    )
    key = find_stored_key(document.data, key[:-1] if key[-1:] == (PYDANTIC_INVALID_KEY_MARKER,) else key)
    location = f"{path}:{document.get_line_number(key)}"
    if not key:
        return f"{location}: expected {expected_value_text}"
    if "run_options" in key:  # they may hold a secret
        return f"{location}: in {format_key_path(key)}, expected {expected_value_text}"
    if validation_error["type"] == "missing":
        section = format_value(validation_error["input"])
        return f"{location}: {format_key_path(key)} is missing in {section}, expected {expected_value_text}"
    return (
        f"{location}: {format_key_path(key)} is {format_value(validation_error['input'])}, "
        f"expected {expected_value_text}{_get_quoting_hint(validation_error)}"
    )


def _get_quoting_hint(validation_error: Mapping[str, Any]) -> str:
    """Return a hint to add or remove quotes if that would fix a type error. Otherwise, return ""."""
    value = validation_error["input"]
    if validation_error["type"] == "string_type":
        return "; put it in quotes to make it text"
    if validation_error["type"] == "bool_type" and str(value).lower() in BOOLEAN_STRINGS:
        return "; write it without quotes"
    return ""


def _describe_expected_value(key: KeyPath) -> str:
    annotation: Any = Config
    description = dict_key_description = ""
    for part in key:
        if part == PYDANTIC_INVALID_KEY_MARKER:
            return dict_key_description
        if isinstance(part, int):
            description = "a mapping with host and port" if _find_pydantic_model(annotation) else "text"
            continue
        if get_origin(annotation) is dict:
            dict_key_description, annotation = _describe_annotation(get_args(annotation)[0]), get_args(annotation)[1]
            description = _describe_annotation(annotation) or "a mapping of keys and values"
            continue
        model = _find_pydantic_model(annotation)
        if model is None or part not in model.model_fields:
            return ""
        field = model.model_fields[part]
        annotation = field.annotation
        description = field.description or "a mapping of keys and values"
    return description


def _describe_annotation(annotation: object) -> str:
    """Return the pydantic field description in an `Annotated` type, or "" if there is none."""
    metadata = getattr(annotation, "__metadata__", ())
    return next((item.description for item in metadata if isinstance(item, FieldInfo) and item.description), "")


def _find_pydantic_model(annotation: object) -> type[BaseModel] | None:
    """Return the pydantic model inside a type annotation such as ``Model`` or ``tuple[Model, ...]``, or None."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return annotation
    if get_origin(annotation) is dict:
        return None
    return next((model for part in get_args(annotation) if (model := _find_pydantic_model(part))), None)


def _find_unknown_keys(annotation: Any, data: object, key: KeyPath = ()) -> Iterator[_UnknownKey]:  # noqa: ANN401
    if isinstance(data, list):
        for index, item in enumerate(data):
            yield from _find_unknown_keys(annotation, item, (*key, index))
    if not isinstance(data, dict):
        return
    if get_origin(annotation) is dict:
        for name, value in data.items():
            yield from _find_unknown_keys(get_args(annotation)[1], value, (*key, name))
        return
    model = _find_pydantic_model(annotation)
    if model is None:
        return
    for name, value in data.items():
        field = model.model_fields.get(name)
        if field is None and migrate_key(dotted_key := format_key_path((*key, name))) == dotted_key:
            close_matches = difflib.get_close_matches(str(name), list(model.model_fields), n=1)
            suggestion = format_key_path((*key, close_matches[0])) if close_matches else ""
            yield _UnknownKey((*key, name), suggestion, find_meant_guard((*key, name), value, model.model_fields))
        elif field:
            yield from _find_unknown_keys(field.annotation, value, (*key, name))


def _warn_about_unknown_keys(path: Path, document: Document) -> None:
    for key, suggestion, _ in _find_unknown_keys(Config, document.data):
        name = format_key_path(key)
        hint = f"; did you mean {suggestion}?" if suggestion else ""
        text = f"{path}:{document.get_line_number(key)}: {name} is not a known key, it is kept and not used{hint}"
        _warn_once(path, name, text)


def _warn_once(path: Path, deduplication_key: str, text: str) -> None:
    with _issued_warnings_lock:
        if (str(path), deduplication_key) in _issued_warnings:
            return
        _issued_warnings.add((str(path), deduplication_key))
    warnings.warn(text, ConfigWarning, stacklevel=3)
