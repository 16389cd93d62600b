"""Converts the options of `ray start` into settings."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence

from sage_cluster.config.importers.draft import DraftConfig
from sage_cluster.config.shell.syntax import ShellWord
from sage_cluster.config.values import CONFIG_KEY_BY_RAY_OPTION
from sage_cluster.on_node.starting.ray_arguments import (
    AGENT_LISTEN_PORT_OPTION,
    DYNAMIC_PORT_OPTIONS,
    WORKER_PORT_LIST_OPTION,
    WORKER_PORT_RANGE_DEFAULTS,
)

_CONFIG_KEY_BY_RAY_OPTION = {
    "--port": "head_port",
    "--include-dashboard": "dashboard",
    "--dashboard-port": "dashboard_port",
    "--dashboard-host": "dashboard_host",
    "--ray-client-server-port": "ray_client_server_port",
    "--temp-dir": "temp_dir",
    "--node-ip-address": "bind_host",
    **CONFIG_KEY_BY_RAY_OPTION,
}
_PASSTHROUGH_FLAGS = frozenset(
    {"--no-redirect-output", "--enable-object-reconstruction", "--no-monitor", "--ray-debugger-external"}
    | {"--disable-usage-stats", "--enable-resource-isolation", "--verbose", "-v"}
)
_PASSTHROUGH_VALUE_OPTIONS = frozenset(
    {
        AGENT_LISTEN_PORT_OPTION,
        *DYNAMIC_PORT_OPTIONS,
        *WORKER_PORT_RANGE_DEFAULTS,
        WORKER_PORT_LIST_OPTION,
        "--plasma-directory",
        "--object-spilling-directory",
    }
    | {"--system-config", "--tracing-startup-hook", "--labels-file", "--include-log-monitor", "--cgroup-path"}
    | {"--system-reserved-cpu", "--system-reserved-memory", "--proxy-server-url", "--log-style", "--log-color"}
    | {"--redis-username", "--redis-shard-ports"}
)
"""The `ray start` options in Ray 2.60 that have no configuration key. They are copied into ``ray_args``."""
_OMISSION_REASON_BY_OPTION = {
    "--address": "workers join the head that head.host names",
    "--node-name": "the configuration names the nodes",
    "--block": "start returns once Ray is running",
    "--autoscaling-config": "the workers are those of the configuration",
    "--redis-password": "Ray shows it on command lines; ray_args takes it only where /proc has hidepid=2",
}
_BOOLEAN_BY_TEXT = {
    **dict.fromkeys(("1", "true", "t", "yes", "y", "on"), True),
    **dict.fromkeys(("0", "false", "f", "no", "n", "off"), False),
}


def import_ray_start_options(
    draft: DraftConfig, role: str, options: Sequence[ShellWord], shell_variables: Mapping[str, str]
) -> None:
    """Convert `ray start` options into settings for ``role``, which is "head" or "worker".

    Options that cannot be converted are recorded in ``draft`` as not imported. Raises ValueError if an option contains
    invalid JSON.
    """
    remaining_words = list(options)
    while remaining_words:
        option_words = [remaining_words.pop(0)]
        option, equals_sign, _ = option_words[0].unquoted_text.partition("=")
        is_flag = option in _PASSTHROUGH_FLAGS | {"--head", "--block"} or not option.startswith("-")
        if not (equals_sign or is_flag) and remaining_words and not remaining_words[0].unquoted_text.startswith("--"):
            option_words.append(remaining_words.pop(0))
        original_text = " ".join(word.text for word in option_words)
        expanded_words = [value for word in option_words if (value := word.expand(shell_variables)) is not None]
        if option == "--head":
            continue
        if option in _OMISSION_REASON_BY_OPTION:
            draft.record_omission(original_text, _OMISSION_REASON_BY_OPTION[option])
        elif len(expanded_words) < len(option_words):
            config_key = _CONFIG_KEY_BY_RAY_OPTION.get(option, "ray_args")
            draft.record_omission(
                original_text, f"only the node's shell knows its value; set {role}.{config_key} if it is needed"
            )
        else:
            _import_option(draft, role, "=".join(expanded_words), original_text)


def _import_option(draft: DraftConfig, role: str, argument: str, original_text: str) -> None:
    option, _, value = argument.partition("=")
    key = _CONFIG_KEY_BY_RAY_OPTION.get(option)
    if key == "bind_host" and role == "worker" and len(draft.workers) > 1:
        draft.record_omission(original_text, "several workers cannot have one address; set bind_host for each")
    elif key and value:
        draft.set(role, key, _parse_value(key, value), original_setting_name=original_text)
    elif argument in _PASSTHROUGH_FLAGS or (option in _PASSTHROUGH_VALUE_OPTIONS and value):
        draft.sections[role].setdefault("ray_args", []).append(argument)
    else:
        draft.record_omission(
            original_text, f"not a known option of `ray start`; add it to {role}.ray_args if your Ray has it"
        )


def _parse_value(key: str, value: str) -> object:
    if key == "dashboard":
        return _BOOLEAN_BY_TEXT.get(value.lower(), value)
    if value.startswith("{") and key in {"resources", "labels"}:
        return json.loads(value)
    if key == "labels":
        return dict(label.partition("=")[::2] for label in value.split(","))
    return int(value) if value.isdecimal() else value
