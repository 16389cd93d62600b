"""Settings that make a Ray start cheaper, for suites that test the managers and not an application."""

from __future__ import annotations

from sage_cluster import ConfigManager

LEAN_ARGUMENTS_BY_SECTION = {
    "head": ("--include-log-monitor=false", "--no-monitor"),
    "worker": ("--include-log-monitor=false",),
}
LEAN_ENVIRONMENT = {"RAY_enable_metrics_collection": "0", "RAY_enable_worker_prestart": "0"}
SITE_DIRECTORY, MINIMAL_SITE_DIRECTORY = "/var/tmp/sage-lab-lean", "/var/tmp/sage-lab-minimal"
"""The directories on each node with the modules that Ray's Python finds first."""
_SITE_SCRIPT = "umask 022 && mkdir -p {0} && echo 'import gc; gc.set_threshold(100000, 50, 100)' >{0}/sitecustomize.py"
INSTALL_SCRIPT = _SITE_SCRIPT.format(SITE_DIRECTORY)
"""A shell script that makes garbage collection rare. Each of Ray's Python processes spends much of its start on it."""
MINIMAL_INSTALL_SCRIPT = (
    f"{_SITE_SCRIPT.format(MINIMAL_SITE_DIRECTORY)} && "
    "for name in aiohttp grpc opencensus opentelemetry prometheus_client pydantic; do "
    f"echo 'raise ModuleNotFoundError(__name__, name=__name__)' >{MINIMAL_SITE_DIRECTORY}/$name.py; done"
)
"""Also hides the packages that `ray[default]` adds to `ray`. Ray has no other switch for its client server."""
REMOVE_SCRIPT, MINIMAL_REMOVE_SCRIPT = f"rm -rf {SITE_DIRECTORY}", f"rm -rf {MINIMAL_SITE_DIRECTORY}"


def make_minimal_settings(config: ConfigManager) -> dict[str, object]:
    """Return the configuration keys of a lean Ray that has neither a dashboard nor a client server."""
    without_servers = {"head.dashboard": False, "head.ray_client_server_port": None}
    return make_lean_settings(config, MINIMAL_SITE_DIRECTORY) | without_servers


def make_lean_settings(config: ConfigManager, site_directory: str = SITE_DIRECTORY) -> dict[str, object]:
    """Return the configuration keys of a lean Ray. Arguments and variables that ``config`` sets take precedence."""
    settings: dict[str, object] = {}
    for section, lean_arguments in LEAN_ARGUMENTS_BY_SECTION.items():
        arguments, environment = config.get(f"{section}.ray_args"), config.get(f"{section}.env")
        options = {argument.partition("=")[0] for argument in arguments}
        settings[f"{section}.ray_args"] = [
            *arguments,
            *(argument for argument in lean_arguments if argument.partition("=")[0] not in options),
        ]
        import_path = ":".join(filter(None, [environment.get("PYTHONPATH"), site_directory]))
        settings[f"{section}.env"] = {**LEAN_ENVIRONMENT, **environment, "PYTHONPATH": import_path}
    return settings
