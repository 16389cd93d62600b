"""What the scripts of provision/controller do on a machine that is not as they would like it."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from tests.support.programs import make_program

ROOT = Path(__file__).parents[2]
PYTHON = f'#!/bin/sh\nexec {sys.executable} "$@"\n'
INSTALLED = ("runc", "sshd", "ssh", "ip", "nft", "tini", "nsenter", "ping")
COMPLETE = hashlib.sha256(b"--constraint constraints.txt\n").hexdigest() + " run\n"
LOGS = '#!/bin/sh\necho "${0##*/} $*" >>"$LOG"\n'


def complete_environment(project: Path) -> None:
    (project / ".venv" / "bin").mkdir(parents=True)
    (project / ".venv" / "installed").write_text(COMPLETE)
    make_program(project / ".venv" / "bin" / "python", LOGS)


def run(
    project: Path,
    programs: Mapping[str, str],
    script: str,
    *arguments: str,
    system: str = "/usr/bin:/bin",
    **settings: str,
) -> tuple[int, list[str]]:
    """Run a script of a project that has only these programs besides the system's: its status, and what they logged."""
    own, log = project / "programs", project / "log"
    for directory in ("provision/controller", "scripts"):
        shutil.copytree(ROOT / directory, project / directory, symlinks=True)
    own.mkdir()
    (project / ".venv" / "bin").mkdir(parents=True, exist_ok=True)
    (project / ".venv" / "bin" / "activate").write_text("# ROBOT_OPTIONS\n")
    (project / "pyproject.toml").touch()
    (project / "constraints.txt").touch()
    for name, text in programs.items():
        (own / name).write_text(text)
        (own / name).chmod(0o755)
    environment = {"PATH": f"{own}:{system}", "LOG": str(log), "SAGE_LAB_PROVIDER": "container", **settings}
    ended = subprocess.run([project / script, *arguments], env=environment, check=False, timeout=60)
    return ended.returncode, log.read_text().splitlines()


@pytest.mark.parametrize(("up", "status", "swept"), [("exit 1", 3, False), ("", 0, True)])
def test_a_lab_that_is_somebody_s_outlives_a_run_that_it_refuses(
    tmp_path: Path, up: str, status: int, swept: bool
) -> None:
    programs = {"sage-lab": f'{LOGS}[ "$1" != up ] || {up or "true"}\n', "sage-test": LOGS, "python": PYTHON}
    ended, calls = run(tmp_path, programs, "scripts/acceptance.sh", "name")
    assert ended == status
    assert ("sage-lab sweep" in calls) is swept


@pytest.mark.parametrize(
    ("keep", "status", "swept"), [("True", 0, False), ("On-Fail", 1, False), ("on-fail", 0, True), ("no", 1, True)]
)
def test_keep_lab_means_to_the_script_what_it_means_to_suites(tmp_path, keep, status, swept):
    programs = {"sage-lab": LOGS, "sage-test": f"#!/bin/sh\nexit {status}\n", "python": PYTHON}
    ended, calls = run(tmp_path, programs, "scripts/acceptance.sh", "name", KEEP_LAB=keep)
    assert (ended, "sage-lab sweep" in calls) == (status, swept)


@pytest.mark.parametrize("installed", ["", COMPLETE], ids=["interrupted", "complete"])
def test_an_environment_without_pip_is_completed(tmp_path: Path, installed: str) -> None:
    """It was interrupted before it had it, or this machine has another Python since."""
    (tmp_path / ".venv" / "bin").mkdir(parents=True)
    (tmp_path / ".venv" / "installed").write_text(installed)
    python = tmp_path / ".venv" / "bin" / "python"
    python.write_text(f'{LOGS}case "$2" in *version_info*) ;; *) test -e {tmp_path}/pip ;; esac\n')
    python.chmod(0o755)
    programs = dict.fromkeys(INSTALLED, "#!/bin/sh\n")
    programs["python3"] = f'{LOGS}[ "$2" != venv ] || touch {tmp_path}/pip\n'
    ended, calls = run(tmp_path, programs, "provision/controller/install.sh")
    assert ended == 0
    assert "python3 -m venv .venv" in calls
    assert any(" install " in call and "--constraint constraints.txt" in call for call in calls)


def test_without_apt_the_missing_packages_are_named_and_the_rest_goes_on(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """As on Fedora."""
    complete_environment(tmp_path)
    needed = ("bash", "cat", "cut", "dirname", "sha256sum")
    programs = {name: f'#!/bin/sh\nexec {shutil.which(name)} "$@"\n' for name in needed}
    ended, _ = run(tmp_path, {**programs, "python3": LOGS}, "provision/controller/install.sh", system="/nowhere")
    said = capfd.readouterr().err
    assert ended == 0, said
    assert "openssh-client" in said
    assert "apt-get" not in said


def test_the_job_s_page_has_every_layer_and_its_log_the_annotations(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """Suites that passed are not all of a night, and GitHub reads annotations in the log alone."""
    results, page = tmp_path / "results", tmp_path / "page.md"
    results.mkdir()
    (results / "output.xml").write_text("<robot/>")
    (results / "layers.txt").write_text("\nlayer  result\nunit   FAILED\n")
    binaries = tmp_path / ".venv" / "bin"
    binaries.mkdir(parents=True)
    (binaries / "sage-test").write_text(f"{LOGS}echo ::error file=a.robot::lost\necho '## Robot: passed' >\"$4\"\n")
    (binaries / "rebot").write_text(LOGS)
    for program in binaries.iterdir():
        program.chmod(0o755)
    ended, _ = run(tmp_path, {}, "scripts/summary.sh", "results", GITHUB_STEP_SUMMARY=str(page))
    assert ended == 0
    assert page.read_text() == "```\nlayer  result\nunit   FAILED\n```\n\n## Robot: passed\n"
    assert "::error file=a.robot::lost" in capfd.readouterr().out


def test_the_reason_for_an_unreadable_result_is_no_markup_on_the_job_s_page(tmp_path: Path) -> None:
    (tmp_path / "results").mkdir()
    (tmp_path / "results" / "output.xml").write_text("<rob")
    binaries = tmp_path / ".venv" / "bin"
    binaries.mkdir(parents=True)
    (binaries / "sage-test").write_text(f"{LOGS}echo 'Incompatible <b>root</b>' >&2\nexit 2\n")
    (binaries / "rebot").write_text(LOGS)
    for program in binaries.iterdir():
        program.chmod(0o755)
    run(tmp_path, {}, "scripts/summary.sh", "results", GITHUB_STEP_SUMMARY=str(tmp_path / "page.md"))
    assert (tmp_path / "page.md").read_text() == "    Incompatible <b>root</b>\n"


def test_where_debian_s_keys_are_missing_so_is_what_makes_mmdebstrap_use_them(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    """As in a container of Ubuntu, whose apt does not trust these keys."""
    complete_environment(tmp_path)
    programs = {name: f'#!/bin/sh\nexec {shutil.which(name)} "$@"\n' for name in ("cat", "cut", "dirname", "sha256sum")}
    # The script looks for the keys with compgen.
    bash = shutil.which("bash")
    programs["bash"] = f'#!{bash}\ncompgen() {{ false; }}\nexport -f compgen\nexec {bash} "$@"\n'
    ended, _ = run(tmp_path, {**programs, "python3": LOGS}, "provision/controller/install.sh", "uml", system="/nowhere")
    said = capfd.readouterr().err
    assert ended == 1, said
    assert "debian-archive-keyring distro-info-data gpg" in said
