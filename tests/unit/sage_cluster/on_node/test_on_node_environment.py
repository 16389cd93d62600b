"""Finding Ray on a node: explicit command, interpreter's neighbour, PATH, virtual and conda environments."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from sage_cluster.on_node.system import conda as conda_module
from sage_cluster.on_node.system import login_shell
from sage_cluster.on_node.system.environment import environment_of, find_environment
from sage_cluster.on_node.system.login_shell import EnvironmentNotFoundError, login_environ
from tests.support.programs import make_program
from tests.support.ray_program import head_spec

# A stand-in for conda's own script: activating a name exports what conda would.
CONDA_SH = """
conda() {
    [ "$1" = activate ] || return 9
    case $2 in
        */*) CONDA_PREFIX=$2 ;;
        base) CONDA_PREFIX=@PREFIX@ ;;
        *) CONDA_PREFIX=@PREFIX@/envs/$2 ;;
    esac
    export CONDA_PREFIX CONDA_DEFAULT_ENV="$2" PATH="$CONDA_PREFIX/bin:$PATH" ACTIVATED=yes
}
"""


@pytest.fixture
def conda(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    prefix = tmp_path / "my conda"
    (prefix / "etc/profile.d").mkdir(parents=True)
    (prefix / "etc/profile.d/conda.sh").write_text(CONDA_SH.replace("@PREFIX@", f"'{prefix}'"))
    for name in ("sage", "other"):
        make_program(prefix / "envs" / name / "bin/ray")
        make_program(prefix / "envs" / name / "bin/python")
    make_program(prefix / "bin/conda")
    monkeypatch.setenv("CONDA_EXE", str(prefix / "bin/conda"))
    return prefix


@pytest.fixture
def no_conda(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("CONDA_EXE", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(conda_module, "CONDA_PREFIXES", ("~/miniconda3", f"{tmp_path}/opt/conda"))


def test_an_explicit_command_wins_over_the_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    explicit = make_program(tmp_path / "mine/bin/ray")
    monkeypatch.setenv("PATH", str(make_program(tmp_path / "path/ray").parent))
    found = find_environment(str(explicit), "", "")
    assert (found.ray, found.python, found.activate) == (str(explicit), str(tmp_path / "mine/bin/python"), ())
    assert found.environ["PATH"] == f"{explicit.parent}:{tmp_path}/path"


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("{0}/system", "{0}/wrapper:{0}/python:{0}/system"),
        ("{0}/system:{0}/python", "{0}/wrapper:{0}/system:{0}/python"),
    ],
    ids=["added", "not reordered"],
)
def test_a_python_in_another_directory_than_ray_is_on_the_path(tmp_path, monkeypatch, path, expected):
    monkeypatch.setenv("PATH", path.format(tmp_path))
    ray, python = make_program(tmp_path / "wrapper/ray"), make_program(tmp_path / "python/python")
    assert find_environment(str(ray), str(python), "").environ["PATH"] == expected.format(tmp_path)


def test_a_command_without_a_directory_is_sought_on_the_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ray = make_program(tmp_path / "bin/ray")
    monkeypatch.setenv("PATH", str(ray.parent))
    assert find_environment("ray", "", "").ray == str(ray)


def test_a_tilde_is_the_nodes_own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    ray = make_program(tmp_path / "env/bin/ray")
    assert find_environment("~/env/bin/ray", "", "").ray == str(ray)


def test_an_explicit_command_of_another_name_is_the_one_that_is_run(tmp_path: Path) -> None:
    explicit = make_program(tmp_path / "bin/ray-2.60")
    make_program(tmp_path / "bin/ray")
    assert find_environment(str(explicit), "", "").ray == str(explicit)


def test_the_interpreters_neighbour_is_taken(tmp_path: Path) -> None:
    python = make_program(tmp_path / "bin/python")
    ray = make_program(tmp_path / "bin/ray")
    found = find_environment("", str(python), "")
    assert (found.ray, found.python) == (str(ray), str(python))


def test_without_configuration_the_path_is_queried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ray = make_program(tmp_path / "bin/ray")
    monkeypatch.setenv("PATH", f"{tmp_path}/nothing:{ray.parent}")
    assert find_environment("", "", "").ray == str(ray)


@pytest.mark.parametrize("is_venv", [True, False])
def test_a_virtual_environment_is_announced(tmp_path: Path, is_venv: bool) -> None:
    ray = make_program(tmp_path / "venv/bin/ray")
    if is_venv:
        (tmp_path / "venv/pyvenv.cfg").touch()
    expected = str(tmp_path / "venv") if is_venv else None
    assert find_environment(str(ray), "", "").environ.get("VIRTUAL_ENV") == expected


@pytest.mark.parametrize("name", ["sage", "path", "base"])
def test_a_conda_environment_is_really_activated(conda: Path, name: str) -> None:
    home = {"sage": conda / "envs/sage", "path": conda / "envs/other", "base": conda}[name]
    make_program(conda / "bin/ray")
    wanted = str(home) if name == "path" else name
    found = find_environment("", "", wanted)
    assert (found.ray, found.python) == (str(home / "bin/ray"), str(home / "bin/python"))
    show = ["sh", "-c", 'echo "$ACTIVATED|$CONDA_PREFIX|$1|$(command -v ray)"', "sh", "two  words"]
    shown = subprocess.run([*found.activate, *show], capture_output=True, text=True, check=True, timeout=10)
    assert shown.stdout.strip() == f"yes|{home}|two  words|{home}/bin/ray"
    assert found.environ["CONDA_PREFIX"] == str(home)


def test_in_a_conda_environment_an_explicit_command_is_still_the_one(conda: Path, tmp_path: Path) -> None:
    explicit = make_program(tmp_path / "elsewhere/ray")
    found = find_environment(str(explicit), "", "sage")
    assert found.ray == str(explicit)
    assert found.activate[0] == "bash"


def test_a_failed_activation_runs_nothing(conda: Path) -> None:
    (conda / "etc/profile.d/conda.sh").write_text("conda() { echo no such environment >&2; return 1; }\n")
    found = find_environment("", "", "sage")
    ran = subprocess.run([*found.activate, "echo", "ran"], capture_output=True, text=True, check=False, timeout=10)
    assert (ran.returncode, ran.stdout, ran.stderr) == (1, "", "no such environment\n")


@pytest.mark.parametrize("place", ["miniconda3/envs/sage", "opt/conda/envs/sage", ".conda/envs/sage", "data/sage"])
def test_an_environment_is_found_where_conda_puts_it(no_conda: None, tmp_path: Path, place: str) -> None:
    """In a usual installation, in the user's own directory beside one that is read-only, or where conda noted it."""
    make_program(tmp_path / place / "bin/ray")
    (tmp_path / ".conda").mkdir(exist_ok=True)
    (tmp_path / ".conda/environments.txt").write_text(f"/gone/sage\n{tmp_path}/data/other\n{tmp_path}/data/sage\n")
    assert find_environment("", "", "sage").ray == str(tmp_path / place / "bin/ray")


def test_an_environment_without_conda_is_activated_as_conda_does(no_conda: None, tmp_path: Path) -> None:
    """As micromamba and pixi leave it: its own scripts and variables, and nobody to ask."""
    home = tmp_path / "micro mamba/envs/sage"
    make_program(home / "bin/ray")
    for name in ("etc/conda/activate.d", "conda-meta"):
        (home / name).mkdir(parents=True)
    (home / "etc/conda/activate.d/cuda.sh").write_text('export CUDA_HOME="$CONDA_PREFIX/cuda"\n')
    (home / "conda-meta/state").write_text('{"env_vars": {"MINE": "1"}}')
    found = find_environment("", "", str(home))
    shown = subprocess.run(
        [*found.activate, "sh", "-c", 'echo "$CUDA_HOME|$MINE|$1|$(command -v ray)"', "sh", "two  words"],
        env={**os.environ, **found.environ},
        capture_output=True,
        text=True,
        check=True,
        timeout=10,
    )
    assert shown.stdout.strip() == f"{home}/cuda|1|two  words|{home}/bin/ray"


def test_without_conda_the_error_says_that_a_path_can_be_given(no_conda: None, tmp_path: Path) -> None:
    with pytest.raises(EnvironmentNotFoundError, match="conda environment 'sage' is not on this node") as caught:
        find_environment("", "", "sage")
    assert "set conda_env to its path" in str(caught.value)


def test_a_missing_conda_environment_is_reported_with_those_there_are(conda: Path) -> None:
    with pytest.raises(EnvironmentNotFoundError) as caught:
        find_environment("", "", "missing")
    assert str(caught.value).startswith("conda environment 'missing' is not on this node (there are: other, sage)")


def test_a_conda_environment_without_ray_is_reported_with_the_path(conda: Path) -> None:
    (conda / "envs/sage/bin/ray").unlink()
    with pytest.raises(EnvironmentNotFoundError, match=f"'{conda}/envs/sage/bin/ray' is not an executable"):
        find_environment("", "", "sage")


@pytest.mark.parametrize("configured", ["ray_command", "python_path"])
def test_a_configured_program_that_is_not_there_is_named(tmp_path: Path, configured: str) -> None:
    missing = str(tmp_path / "bin/program")
    arguments = (missing, "") if configured == "ray_command" else ("", missing)
    with pytest.raises(EnvironmentNotFoundError, match=f"'{missing}' is not an executable file on this node"):
        find_environment(*arguments, "")


def test_a_file_that_may_not_be_run_is_no_ray(tmp_path: Path) -> None:
    make_program(tmp_path / "ray").chmod(0o644)
    with pytest.raises(EnvironmentNotFoundError, match="not an executable file"):
        find_environment(str(tmp_path / "ray"), "", "")


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A user's home, and nothing of this machine on the PATH but the shells."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SHELL", "/bin/bash")
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    login_environ.cache_clear()
    return tmp_path


def test_nothing_configured_and_no_ray_anywhere(home: Path) -> None:
    with pytest.raises(EnvironmentNotFoundError, match=r"no 'ray' on the PATH, .* set conda_env, python_path or ray_"):
        find_environment("", "", "")


def test_rays_python_is_the_one_in_its_first_line(home: Path) -> None:
    """`pip install --user`, `uv tool` and `pipx` put `ray` where no Python lies beside it."""
    ray = make_program(home / ".local/bin/ray", "#!/usr/bin/python3\n")
    found = find_environment("", "", "")
    assert (found.ray, found.python) == (str(ray), "/usr/bin/python3")
    assert find_environment("", "/usr/bin/python3", "").ray == str(ray)


def test_what_only_a_login_shell_has_on_its_path_is_found(home: Path) -> None:
    """As pyenv and modules set it up in ~/.profile, which sshd's commands do not read."""
    ray = make_program(home / "shims/ray")
    make_program(home / "shims/python")
    (home / ".profile").write_text(f"echo welcome\nexport PATH={home}/shims:$PATH\n")
    found = find_environment("", "", "")
    assert (found.ray, found.python) == (str(ray), str(home / "shims/python"))
    assert found.environ["PATH"].startswith(f"{home}/shims:")


@pytest.mark.parametrize("in_memory", [True, False])
def test_a_program_that_a_login_script_leaves_running_is_not_waited_for(
    home: Path, monkeypatch: pytest.MonkeyPatch, in_memory: bool
) -> None:
    if not in_memory:
        monkeypatch.delattr(os, "memfd_create", raising=False)  # as in conda's Pythons
    monkeypatch.setattr(login_shell, "SETUP_TIMEOUT_SECONDS", 20.0)
    ray = make_program(home / "apps/bin/ray")
    (home / ".bash_profile").write_text(f"sleep 25 &\nexport PATH={ray.parent}:$PATH\n")
    assert find_environment("", "", "", ("true",)).ray == str(ray)


def test_setup_commands_make_the_environment(home: Path) -> None:
    """As `module load` does: a function of the login shell that changes the PATH and more."""
    ray = make_program(home / "apps/ray/2/bin/ray")
    module = f'module() {{ echo loading "$2"; export PATH={home}/apps/$2/bin:$PATH LIBRARY="a\nb"; }}\n'
    (home / ".profile").write_text(module)
    found = find_environment("", "", "", ("module load ray/2", 'export MORE="$LIBRARY c"'))
    assert found.ray == str(ray)
    assert found.environ["MORE"] == "a\nb c"
    with pytest.raises(EnvironmentNotFoundError, match=r"a command of setup_commands failed: [^$]*modul load ray"):
        find_environment("", "", "", ("modul load ray",))


def state_of_ray(found):
    argv = [*found.shell_state, *found.activate, "bash", "-c", "ulimit -Sn; ulimit -Hn; umask; pwd"]
    return subprocess.run(argv, capture_output=True, text=True, check=True, cwd="/").stdout.split("\n")[:-1]


def test_limits_umask_and_directory_of_setup_commands_hold_for_ray(home):
    ray = make_program(home / "my work/bin/ray")
    found = find_environment(str(ray), "", "", ("ulimit -n 432", "ulimit -Sn 321", "umask 007", "cd ~/'my work'"))
    assert state_of_ray(found) == ["321", "432", "0007", f"{home}/my work"]
    assert login_shell.SHELL_STATE_VARIABLE not in found.environ


def test_ray_is_found_through_a_launcher(home):
    ray = make_program(home / "project/.venv/bin/ray")
    make_program(home / "uv", '#!/bin/sh\nshift; PATH=$PWD/.venv/bin:$PATH FROM_LAUNCHER=$UV_NO_SYNC exec "$@"\n')
    found = find_environment("~/uv run ray", "", "", ("cd ~/project",))
    assert (found.ray, found.environ["FROM_LAUNCHER"]) == (str(ray), "1")
    with pytest.raises(EnvironmentNotFoundError, match="'absent run' of ray_command, failed"):
        find_environment("absent run ray", "", "")


@pytest.mark.parametrize("commands", [(". ~/admin/etc/profile.d/conda.sh",), ()], ids=["setup_commands", "login shell"])
def test_an_administrators_conda_in_an_unusual_place_is_found(no_conda, home, commands):
    ray = make_program(home / "admin/envs/ml/bin/ray")
    script = make_program(home / "admin/etc/profile.d/conda.sh", f"export CONDA_EXE={home}/admin/bin/conda\n")
    (home / ".profile").write_text("" if commands else f". {script}\n")
    found = find_environment("", "", "ml", commands)
    assert (found.ray, found.activate[-2]) == (str(ray), str(script))


@pytest.mark.parametrize(
    ("expand", "expected"),
    [
        (True, ["/lib:HOME/a:/known/b", "/lib:HOME/a:/known/b$x", "a~"]),
        (False, ["/lib:~/a:${KNOWN}/b", "$A$$x$UNSET", "a~"]),
    ],
)
def test_env_is_expanded_only_when_asked(home, monkeypatch, expand, expected):
    monkeypatch.setenv("KNOWN", "/known")
    env = {"A": "/lib:~/a:${KNOWN}/b", "B": "$A$$x$UNSET", "C": "a~"}
    spec = head_spec(home, str(make_program(home / "bin/ray")), env=env, expand_env=expand)
    found = environment_of(spec).environ
    assert [found[name].replace(str(home), "HOME") for name in env] == expected
