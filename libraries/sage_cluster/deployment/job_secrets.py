"""Gives a job or an application the secrets that its ``env_vars`` name as ``{{env.NAME}}``, and refuses literal ones.

Ray shows a runtime environment on command lines, in logs and in its dashboard, but not the content of a module. So the
values travel in a module of their own, whose `sitecustomize` sets them as each of the work's processes starts.
"""

from __future__ import annotations

import hashlib
import io
import json
import re
import zipfile
from importlib.resources import files
from typing import Any

from sage_cli.secrets import PLACEHOLDER_PATTERN, Secrecy, fill_placeholders, judge_secrecy, read_named_secrets
from sage_cluster.config_manager import ConfigManager
from sage_cluster.errors import ConfigError
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.on_node.declared_work.work_paths import iter_runtime_envs

SECRETS_MODULE_PREFIX = "secrets of "
"""Begins the entry of ``py_modules`` that stands for the module. The rest is JSON, with the placeholders unfilled."""
_ASSIGNMENT_PATTERN = re.compile(r"""(?:^|[\s;&'"])([A-Z_][A-Z0-9_]*)=["']?([^\s"';]+)""")
_READ_BEFORE_PYTHON_STARTS = re.compile(r"(PIP_|UV_|CONDA_|LD_|PYTHON).*|PATH")


def refuse_exposed_secrets(work: dict[str, Any], source: str) -> None:
    """Raise ConfigError if a job's command or a runtime environment in ``work`` assigns a secret to a variable."""
    variables: list[tuple[tuple[str, ...], str, str]] = [
        (("job", job_name), name, value)
        for job_name, job in work["jobs"].items()
        for name, value in _ASSIGNMENT_PATTERN.findall(job["entrypoint"])
        if not value.startswith(("$", "`"))  # the shell reads the value from elsewhere
    ]
    variables += [(place, *item) for place, env in iter_runtime_envs(work) for item in _get_variables(env).items()]
    if exposed := [(place, name) for place, name, value in variables if judge_secrecy(name, value) is Secrecy.CERTAIN]:
        names = ", ".join(f"{name} of {' '.join(place).strip()}" for place, name in exposed)
        raise ConfigError(
            f"Ray would show a secret to every user of a node, on a command line: {names}",
            where=source,
            fix=f'export it here, and write "{{{{env.{exposed[0][1]}}}}}" as its value in env_vars',
        )
    if any(PLACEHOLDER_PATTERN.search(job["entrypoint"]) for job in work["jobs"].values()):
        raise ConfigError(
            "a job's command names a secret, which would stand on its command line",
            where=source,
            fix="name it in the runtime environment's env_vars, and let the job read that variable",
        )
    if early := [
        name for _, name, value in variables if _is_named(value) and _READ_BEFORE_PYTHON_STARTS.fullmatch(name)
    ]:
        raise ConfigError(
            f"{early[0]} is read before the work's Python starts, so it cannot name a secret",
            where=source,
            fix="move the variable to head.env and worker.env, and restart the cluster",
        )


def add_secrets_modules(work: dict[str, Any]) -> None:
    """Add an entry to the ``py_modules`` of each runtime environment in ``work`` that needs secrets."""
    applications: dict[tuple[str, ...], tuple[dict[str, str], Any]] = {}
    for place, runtime_env in iter_runtime_envs(work):
        if not isinstance(runtime_env, dict):
            continue
        # A deployment inherits its application's variables, but its modules only if it has none of its own.
        inherited_variables, inherited_modules = applications.get(place[:2], ({}, []))
        own_variables = {name: text for name, text in _get_variables(runtime_env).items() if _is_named(text)}
        variables, modules = inherited_variables | own_variables, runtime_env.get("py_modules") or inherited_modules
        applications.setdefault(place[:2], (variables, modules))
        if variables and (own_variables or "py_modules" in runtime_env) and isinstance(modules, list):
            listed = json.dumps(variables, sort_keys=True).replace("/", "\\/")  # which no URI can be taken for
            runtime_env["py_modules"] = [*modules, f"{SECRETS_MODULE_PREFIX}{listed}"]


def pack_secrets_module(entry: str, config: ConfigManager) -> bytes:
    """Return the zip file for an entry that `add_secrets_modules` has made. Raises ConfigError."""
    variables, source, settings = json.loads(entry.removeprefix(SECRETS_MODULE_PREFIX)), str(config.path), config.load()
    for node in (get_head_node(settings), *get_worker_nodes(settings)):
        if "temp_dir" not in node.spec.get("private_dirs", ()):  # Ray unpacks a module readable by all
            raise ConfigError(
                f"other users of {node.name} could read the work's secrets in the temp_dir that you have chosen",
                where=source,
                fix="use the default temp_dir or /tmp/sage-NAME, or put the secret in head.env and worker.env",
            )
    try:
        secrets = read_named_secrets(variables)
    except ValueError as error:
        raise ConfigError(str(error), where=source, fix="then run this command again") from error
    values = json.dumps({name: [text, fill_placeholders(text, secrets)] for name, text in variables.items()}).encode()
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
        script = files("sage_cluster.on_node.declared_work").joinpath("set_secrets.py")
        archive.writestr(zipfile.ZipInfo("sitecustomize.py"), script.read_bytes())
        archive.writestr(zipfile.ZipInfo("sage_secrets.json"), values)
        # The archive's name is its hash, and is public. This makes each guess at a password slow.
        archive.comment = hashlib.scrypt(values, salt=b"sage-cluster", n=2**14, r=8, p=1).hex().encode()
    return buffer.getvalue()


def _get_variables(runtime_env: object) -> dict[str, str]:
    variables = runtime_env.get("env_vars") if isinstance(runtime_env, dict) else None
    return {str(name): str(value) for name, value in variables.items()} if isinstance(variables, dict) else {}


def _is_named(text: str) -> bool:
    return bool(PLACEHOLDER_PATTERN.search(text))
