"""Finds Ray on this node and activates its environment.

Ray may be installed in a conda environment, in a virtual environment or at a plain path.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.system import conda
from sage_cluster.on_node.system.login_shell import (
    SHELL_STATE_VARIABLE,
    EnvironmentNotFoundError,
    build_shell_state_prefix,
    login_environ,
)
from sage_cluster.on_node.timeouts import get_timeout_factor

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec

VARIABLE_REFERENCE_PATTERN = re.compile(r"\$\$|\$\{([A-Za-z_]\w*)\}|\$([A-Za-z_]\w*)")
CONDA_ACTIVATION_SCRIPT = '. "$0" && conda activate "$1" && shift && exec "$@"'
ACTIVATE_WITHOUT_CONDA_SCRIPT = (
    'for script in "$0"/etc/conda/activate.d/*.sh; do [ -r "$script" ] && . "$script"; done; exec "$@"'
)
"""Shell code that imitates `conda activate`, because micromamba and pixi environments have no conda."""
USER_BIN_DIR = "~/.local/bin"
"""The directory in which `pip install --user`, `uv tool` and `pipx` put programs."""


class RayEnvironment:
    """A Ray installation on this node, and the settings needed to run its programs.

    ``ray`` and ``python`` are the paths of the executables. ``activate`` is a command prefix that activates the Python
    environment. ``shell_state`` is a command prefix that restores the ulimits, umask and working directory set by
    ``setup_commands``. Put it before ``activate`` when running Ray. ``timeout_factor`` scales the timeouts of commands
    that inspect this installation, such as a version check.
    """

    def __init__(self, ray: str, python: str, activate: tuple[str, ...], environ: dict[str, str]) -> None:
        self.ray = ray
        self.python = python
        self.activate = activate
        self.shell_state = build_shell_state_prefix(environ)
        self.environ = {name: value for name, value in environ.items() if name != SHELL_STATE_VARIABLE}
        self.timeout_factor = 1.0


def run(
    argv: Sequence[str], environ: Mapping[str, str], seconds: float, cwd: str | None = "/"
) -> subprocess.CompletedProcess[str]:
    """Run a program with ``environ`` added to this process's variables. Raises OSError, subprocess.TimeoutExpired."""
    return subprocess.run(
        argv,
        env={**os.environ, **environ},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        timeout=seconds,
        cwd=cwd,
        check=False,
    )


def environment_of(spec: NodeSpec) -> RayEnvironment:
    """Find the Ray installation that ``spec`` describes, and add the node's configured environment variables.

    Raises EnvironmentNotFoundError.
    """
    if "environment" in spec and not (Path(spec["python_path"]).expanduser().parents[1] / ".complete").exists():
        raise EnvironmentNotFoundError(f"{spec['environment']} is not installed here; 'sage-cluster start' installs it")
    setup_commands, network_environ = tuple(spec["setup_commands"]), _get_network_variables(spec)
    if setup_commands:
        setup_commands = (
            *(f"export {name}={shlex.quote(value)}" for name, value in network_environ.items()),
            *setup_commands,
        )
    timeout_factor = get_timeout_factor(spec)
    environment = find_environment(
        spec["ray_command"],
        spec["python_path"],
        spec["conda_env"],
        setup_commands,
        timeout_factor,
        spec.get("role", ""),
    )
    environment.timeout_factor = timeout_factor
    environment.environ |= network_environ
    if "environment" in spec:  # Otherwise a Ray installed in ~/.local would take precedence.
        environment.environ["PYTHONNOUSERSITE"] = "1"
    node_env = spec.get("env", {})
    environment.environ |= (
        _expand_variables(node_env, {**os.environ, **environment.environ}) if spec.get("expand_env") else node_env
    )
    return environment


def find_environment(
    ray_command: str,
    python_path: str,
    conda_env: str,
    setup_commands: tuple[str, ...] = (),
    timeout_factor: float = 1.0,
    role: str = "",
) -> RayEnvironment:
    """Find the Ray installation that the given settings describe. An empty string means "not configured".

    A login shell runs the ``setup_commands`` first, and their changes to the environment are kept. If ``conda_env`` is
    set, that environment is activated. If ``ray_command`` is set, it selects the `ray` executable regardless of the
    other settings. It may start with a launcher such as ``uv run``.

    If nothing is configured, Ray is looked up on the current PATH and then on a login shell's PATH. Raises
    EnvironmentNotFoundError.
    """
    launcher, ray_command = _split_launcher_and_program(ray_command)
    environ = login_environ(setup_commands, launcher, timeout_factor) if setup_commands or launcher else {}
    search_path = environ.get("PATH") or os.environ.get("PATH", os.defpath)
    if conda_env:
        return _find_conda_environment(ray_command, conda_env, environ, search_path, timeout_factor)
    python = _find_executable(python_path, search_path) if python_path else None
    if launcher and not shutil.which(ray_command, path=search_path):
        raise EnvironmentNotFoundError(
            f"'{launcher}' finds no '{ray_command}'; go to its project in setup_commands (cd DIRECTORY), and install "
            "Ray there first (uv sync); or let ray_command name the project's .venv/bin/ray"
        )
    if ray_command:
        ray = _find_executable(ray_command, search_path)
    elif python:
        ray = _find_ray_for_python(python, search_path)
    else:
        ray_on_path = shutil.which("ray", path=f"{search_path}:{Path(USER_BIN_DIR).expanduser()}")
        if not ray_on_path:
            environ = login_environ((), "", timeout_factor)
            search_path = environ.get("PATH", search_path)
            ray_on_path = shutil.which("ray", path=search_path)
        if not ray_on_path:
            section = f"{role}." if role else ""
            scope = " (the keys in 'remote' apply only to workers)" if role == "head" else ""
            raise EnvironmentNotFoundError(
                f"no 'ray' on the PATH, in {USER_BIN_DIR} or on the PATH of a non-interactive login shell; "
                f"set {section}conda_env, "
                f"{section}python_path or {section}ray_command{scope}; to have Ray installed, set "
                "cluster.python_version and cluster.ray_version"
            )
        ray = Path(ray_on_path).absolute()
    return _make_non_conda_environment(ray, python or _find_python_for_ray(ray, search_path), environ, search_path)


def python_of_script(program: str, path: str | None) -> str:
    """Return the Python interpreter that a script's shebang line names, or "" if it names no Python."""
    with Path(program).open("rb") as file:
        line = file.readline(1000).decode(errors="replace")
    shebang_argv = line[2:].split() if line.startswith("#!") else []
    if shebang_argv and Path(shebang_argv[0]).name == "env":
        shebang_argv = [shutil.which(shebang_argv[-1], path=path) or ""]
    return shebang_argv[0] if shebang_argv and Path(shebang_argv[0]).name.startswith("python") else ""


def _get_network_variables(spec: NodeSpec) -> dict[str, str]:
    if not (spec["setup_commands"] or spec.get("expand_env") or "health_check" in spec):
        return {}  # Nothing needs these variables before Ray starts, and they may cost a DNS query.
    from sage_cluster.on_node.system.interfaces import build_network_variables, find_ray_address

    return build_network_variables(find_ray_address(spec))


def _find_conda_environment(
    ray_command: str, name: str, environ: Mapping[str, str], search_path: str, timeout_factor: float
) -> RayEnvironment:
    env_dir, activation_script = conda.find_conda_env(name, environ, timeout_factor)
    ray = str(_find_executable(ray_command or str(env_dir / "bin/ray"), search_path))
    environ = {**environ, "CONDA_PREFIX": str(env_dir)}
    if activation_script:
        return RayEnvironment(
            ray,
            str(env_dir / "bin/python"),
            ("bash", "-c", CONDA_ACTIVATION_SCRIPT, str(activation_script), str(env_dir)),
            environ,
        )
    environ |= {
        "CONDA_DEFAULT_ENV": name,
        "PATH": f"{env_dir}/bin:{search_path}",
        **conda.read_conda_env_variables(env_dir),
    }
    return RayEnvironment(
        ray, str(env_dir / "bin/python"), ("bash", "-c", ACTIVATE_WITHOUT_CONDA_SCRIPT, str(env_dir)), environ
    )


def _split_launcher_and_program(ray_command: str) -> tuple[str, str]:
    """Split a command such as ``uv run ray`` into its launcher (``uv run``) and its program (``ray``).

    The launcher is "" for a plain path, even if the path contains a space.
    """
    launcher, _, program = ray_command.strip().rpartition(" ")
    has_launcher = launcher and Path(program).name == "ray" and not Path(ray_command).expanduser().exists()
    return (launcher, program) if has_launcher else ("", ray_command)


def _expand_variables(variables: Mapping[str, str], base_environ: Mapping[str, str]) -> dict[str, str]:
    """Return ``variables`` with ``$NAME``, ``${NAME}`` and ``~`` expanded in their values, as a shell would do.

    Write ``$$`` for a literal dollar sign.
    """
    expanded_variables: dict[str, str] = {}

    def look_up_variable(reference: re.Match[str]) -> str:
        name = reference[1] or reference[2]
        return expanded_variables.get(name, base_environ.get(name, "")) if name else "$"

    for name, value in variables.items():
        tilde_expanded_value = ":".join(os.path.expanduser(part) for part in value.split(":"))
        expanded_variables[name] = VARIABLE_REFERENCE_PATTERN.sub(look_up_variable, tilde_expanded_value)
    return expanded_variables


def _find_ray_for_python(python: Path, search_path: str) -> Path:
    """Find the `ray` executable that belongs to a Python interpreter.

    The interpreter's directory is searched first. A script in one of pip's script directories is accepted only if its
    shebang line names this interpreter.
    """
    if not (python.parent / "ray").exists():
        for ray in (Path(directory).expanduser() / "ray" for directory in (USER_BIN_DIR, "/usr/local/bin")):
            if ray.is_file() and Path(python_of_script(str(ray), search_path)).resolve() == python.resolve():
                return ray
    return _find_executable(str(python.parent / "ray"), search_path)


def _find_python_for_ray(ray: Path, search_path: str) -> Path:
    """Find the Python interpreter for a `ray` script. Looks in the script's directory, then at its shebang line."""
    for name in ("python", "python3"):
        if (ray.parent / name).exists():
            return ray.parent / name
    return Path(python_of_script(str(ray), search_path) or ray.parent / "python")


def _make_non_conda_environment(
    ray: Path, python: Path, environ: Mapping[str, str], search_path: str
) -> RayEnvironment:
    # Jobs run `python`, which a wrapper's directory may lack. A directory such as /usr/bin keeps its place on the PATH.
    if python.parent != ray.parent and str(python.parent) not in search_path.split(":"):
        search_path = f"{python.parent}:{search_path}"
    environ = {**environ, "PATH": f"{ray.parent}:{search_path}"}
    if (ray.parent.parent / "pyvenv.cfg").is_file():
        environ["VIRTUAL_ENV"] = str(ray.parent.parent)
    return RayEnvironment(str(ray), str(python), (), environ)


def _find_executable(program: str, search_path: str) -> Path:
    program_path = shutil.which(str(Path(program).expanduser()), path=search_path)
    if not program_path:
        raise EnvironmentNotFoundError(f"'{program}' is not an executable file on this node")
    return Path(program_path).absolute()
