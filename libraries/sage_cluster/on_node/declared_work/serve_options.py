"""Detects changes to a Serve config that Serve silently ignores, such as those to its startup options."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from typing import Any

DEFAULT_SERVE_OPTIONS = {
    "proxy_location": "EveryNode",
    "http_options.host": "0.0.0.0",  # noqa: S104 - only compared
    "http_options.port": 8000,
    "http_options.root_path": "",
    "http_options.request_timeout_s": None,
    "http_options.keep_alive_timeout_s": 90,
    "grpc_options.port": 9000,
    "grpc_options.grpc_servicer_functions": [],
}
"""The values that apply once an option is deleted from a Serve config."""
RENEWALS_VARIABLE = "_SAGE_RENEWALS"


def find_changes_needing_restart(
    new_config: dict[str, Any], previous_config: dict[str, Any], serve_status: dict[str, Any]
) -> list[str]:
    """Return the names of the changed options that Ray Serve would ignore until it restarts.

    ``serve_status`` is the status that Serve reports. The result is empty if Serve is not running.
    """
    if not serve_status.get("http_options"):
        return []
    old_options = _extract_startup_options(previous_config)
    new_options = {
        **{name: DEFAULT_SERVE_OPTIONS.get(name) for name in old_options},
        **_extract_startup_options(new_config),
    }
    effective_options = {**DEFAULT_SERVE_OPTIONS, **old_options, **_extract_startup_options(serve_status)}
    # Ray always ignores unknown HTTP options, and it does not report the options of Serve's controller.
    option_names_to_compare = (
        name for name in new_options if name in effective_options or name.startswith("controller_options.")
    )
    return [
        name
        for name in option_names_to_compare
        if _to_number_if_numeric(new_options[name]) != _to_number_if_numeric(effective_options.get(name))
    ]


def renew_for_removed_user_configs(config: dict[str, Any], details_by_name: dict[str, Any]) -> dict[str, Any]:
    """Return a Serve config in which each application that loses a ``user_config`` is a new version.

    Running replicas would keep the removed values. ``details_by_name`` is Serve's description of its applications.
    That has the number of earlier renewals, so that an unchanged application stays the same version.
    """
    applications = []
    for new in config.get("applications", ()):
        old = details_by_name.get(new.get("name", "default"), {}).get("deployed_app_config") or {}
        renewals = int(((old.get("runtime_env") or {}).get("env_vars") or {}).get(RENEWALS_VARIABLE, 0))
        renewals += bool(_list_configured_deployments(old) - _list_configured_deployments(new))
        runtime_env = new.get("runtime_env") or {}
        environ = {**(runtime_env.get("env_vars") or {}), RENEWALS_VARIABLE: str(renewals)}
        applications.append({**new, "runtime_env": {**runtime_env, "env_vars": environ}} if renewals else new)
    return {**config, "applications": applications}


def _list_configured_deployments(application: dict[str, Any]) -> set[str]:
    return {each["name"] for each in application.get("deployments") or () if each.get("user_config") is not None}


def _extract_startup_options(config: dict[str, Any]) -> dict[str, Any]:
    options = {"proxy_location": config["proxy_location"]} if "proxy_location" in config else {}
    for section in ("http_options", "grpc_options", "controller_options"):
        if isinstance(config.get(section), dict):
            options.update({f"{section}.{name}": value for name, value in config[section].items()})
    return options


def _to_number_if_numeric(value: object) -> object:
    """Convert a numeric string to a number, as Ray does. Values that are not numeric are returned unchanged."""
    try:
        return float(str(value))
    except ValueError:
        return value
