"""Settings that make a Ray start cheaper, for suites that test the managers and not an application."""

from __future__ import annotations

from sage_cluster import ConfigManager

LEAN_ARGUMENTS_BY_SECTION = {
    "head": ("--include-log-monitor=false", "--no-monitor"),
    "worker": ("--include-log-monitor=false",),
}
LEAN_ENVIRONMENT = {"RAY_enable_metrics_collection": "0", "RAY_enable_worker_prestart": "0"}
SITE_DIRECTORY = "/var/tmp/sage-lab-lean"
"""The directory on each node with the module that Python runs when it starts."""
INSTALL_SCRIPT = (
    f"umask 022 && mkdir -p {SITE_DIRECTORY} && "
    f"echo 'import gc; gc.set_threshold(100000, 50, 100)' >{SITE_DIRECTORY}/sitecustomize.py"
)
"""A shell script that makes garbage collection rare. Each of Ray's Python processes spends much of its start on it."""
REMOVE_SCRIPT = f"rm -rf {SITE_DIRECTORY}"


def make_lean_settings(config: ConfigManager) -> dict[str, object]:
    """Return the configuration keys of a lean Ray. Arguments and variables that ``config`` sets take precedence."""
    settings: dict[str, object] = {}
    for section, lean_arguments in LEAN_ARGUMENTS_BY_SECTION.items():
        arguments, environment = config.get(f"{section}.ray_args"), config.get(f"{section}.env")
        options = {argument.partition("=")[0] for argument in arguments}
        settings[f"{section}.ray_args"] = [
            *arguments,
            *(argument for argument in lean_arguments if argument.partition("=")[0] not in options),
        ]
        import_path = ":".join(filter(None, [environment.get("PYTHONPATH"), SITE_DIRECTORY]))
        settings[f"{section}.env"] = {**LEAN_ENVIRONMENT, **environment, "PYTHONPATH": import_path}
    return settings
