"""A run with sudo leaves the user's clone or project to that user."""

import os
import shlex
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from sage_cli.hand_back import hand_back
from sage_harness.labs.keep_lab import format_lab_removal_command

ROOT = Path(__file__).parents[2]
USER, GROUP = 54321, 54322
# The user may read everything, because this checkout can be in root's home.
READS_ALL = ["--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"]
AS_USER = ["setpriv", f"--reuid={USER}", f"--regid={GROUP}", "--clear-groups", *READS_ALL]
SUDO = {"PATH": os.defpath, "SUDO_UID": str(USER), "SUDO_GID": str(GROUP)}

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")


@pytest.fixture
def project():
    """A directory of the user, which unlike tmp_path that user can reach."""
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        (path := Path(name, "my project")).mkdir()
        os.chown(path, USER, GROUP)
        yield path


@pytest.fixture
def clone(project):
    for name in ("scripts/make-shell.sh", "libraries/sage_cli/hand_back.py", "Makefile"):
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, project / name)
    with (project / "Makefile").open("a") as makefile:
        makefile.write("job:\n\t@mkdir -p results/a; touch results/a/log; $(THEN)\n")
    subprocess.run(["chown", "-R", f"{USER}:{GROUP}", project], check=True)
    return project


@pytest.fixture
def under_sudo(monkeypatch):
    monkeypatch.setenv("SUDO_UID", str(USER))
    monkeypatch.setenv("SUDO_GID", str(GROUP))


def roots_files(directory):
    return sorted(str(path.relative_to(directory)) for path in directory.rglob("*") if path.lstat().st_uid == 0)


def run(directory, *command):
    return subprocess.run(command, cwd=directory, env=SUDO, capture_output=True, text=True, check=False, timeout=100)


def start_run():
    time.sleep(0.05)  # file times are coarse
    return time.time()


def test_only_what_the_run_created_is_given_away(project, under_sudo, monkeypatch):
    (project / "old").mkdir()
    (project / "old.txt").touch()
    start_time = start_run()
    monkeypatch.setenv("SAGE_LAB_HOME", str(project / "labs"))
    (elsewhere := project.parent / "elsewhere").mkdir()
    for name in ("new/deep/file", "old/file", "labs/key", "../elsewhere/file", "../elsewhere/linked"):
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).touch()
    (project / "old.txt").write_text("changed")
    (project / "directory-link").symlink_to(elsewhere)
    (project / "file-link").symlink_to(elsewhere / "file")
    (project / "hard-link").hardlink_to(elsewhere / "linked")
    (project / "twin").hardlink_to(project / "new/deep/file")
    os.mknod(project / "device", stat.S_IFCHR, os.makedev(1, 3))
    hand_back(project, start_time)
    assert roots_files(project) == ["device", "hard-link", "labs", "labs/key", "old", "old.txt", "old/file"]
    assert roots_files(elsewhere) == ["file", "linked"]
    assert elsewhere.stat().st_uid == 0
    assert (project / "twin").stat().st_gid == GROUP


def test_a_directory_outside_of_the_users_stays_roots(project, under_sudo):
    start_time = start_run()
    (project.parent / "out").mkdir()
    hand_back(project.parent / "out", start_time)
    assert roots_files(project.parent) == ["out"]


def test_a_bind_mount_is_not_entered(clone):
    script = "mkdir ../disk m && chown $SUDO_UID ../disk && mount --bind ../disk m && make job THEN='touch m/a'"
    assert run(clone, "unshare", "--mount", "sh", "-c", script).returncode == 0
    assert roots_files(clone.parent / "disk") == ["a"]
    assert not roots_files(clone / "results")


@pytest.mark.parametrize(("then", "status"), [("true", 0), ("exit 7", 2)])
def test_make_hands_back(clone, then, status):
    done = run(clone, "make", "job", f"THEN={then}")
    assert (done.returncode, "Error 7" in done.stderr) == (status, bool(status))
    assert (clone / "results/a/log").exists()
    assert not roots_files(clone)


@pytest.mark.parametrize(("send", "number"), [(os.killpg, signal.SIGINT), (os.kill, signal.SIGTERM)])
def test_make_hands_back_what_an_interrupted_recipe_writes_last(clone, send, number):
    then = "THEN=trap 'sleep 0.2; touch results/last; exit 1' INT TERM; echo ready; while :; do sleep 0.1; done"
    command = ["env", "--default-signal", "make", "job", then]
    with subprocess.Popen(command, cwd=clone, env=SUDO, stdout=subprocess.PIPE, process_group=0) as make:
        make.stdout.readline()
        send(make.pid, number)
        assert make.wait(20) != 0
    assert (clone / "results/last").exists()
    assert not roots_files(clone)


@pytest.mark.parametrize(
    "command",
    [("make", "job"), (sys.executable, "-c", "from sage_test.running.cli import main; main()", "run", "a.robot")],
)
def test_roots_files_in_the_way_are_named_with_a_cure_that_works(clone, command):
    (clone / "a.robot").write_text("*** Test Cases ***\nA\n  No Operation\n")
    os.chown(clone / "a.robot", USER, GROUP)
    (clone / "results").mkdir(mode=0o700)
    done = run(clone, *AS_USER, *command)
    assert done.returncode != 0
    assert f"{clone}/results: belongs to root" in done.stderr
    run(clone, "bash", "-c", done.stderr.partition(": sudo ")[2].splitlines()[0])
    assert run(clone, *AS_USER, "make", "job").returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "written"),
    [
        ("sage-test init", "robot/faults.robot"),
        ("sage-test init ../other/new", "../other/new/robot.toml"),
        ("sage-test run -d ../other/a/b a.robot", "../other/a/b/log.html"),
        ("sage-cluster --config ../other/c.yaml config init", "../other/c.yaml"),
        ("robot a.robot", "report.html"),
        ("robot -d ../other/out a.robot", "../other/out/log.html"),
        ("pytest --junitxml out/junit.xml", "out/junit.xml"),
    ],
)
def test_commands_hand_back(project, command, written):
    (project / "a.robot").write_text("*** Settings ***\nLibrary  SageLibrary\n*** Test Cases ***\nA\n  Fail  no\n")
    (project / "test_a.py").write_text("def test_a(lab_name): assert False\n")
    (project.parent / "other").mkdir()
    run(project, "chown", "-R", str(USER), ".", "../other")
    program, *arguments = command.split()
    done = run(project, Path(sys.prefix, "bin", program), *arguments)
    assert (project / written).exists(), done.stdout + done.stderr
    assert not roots_files(project.parent)


def test_a_replaced_process_hands_back_and_leaves_the_rest_to_its_successor(project):
    begin = "import os, sys, sage_cli.sudo; sage_cli.sudo.hand_back_project_at_exit(); os.mkdir(sys.argv[1])"
    replace = f"{begin}; os.execv(sys.executable, [sys.executable, '-c', {begin!r}, 'second'])"
    assert run(project, sys.executable, "-c", replace, "first").returncode == 0
    assert [(project / name).stat().st_uid for name in ("first", "second")] == [USER, USER]


@pytest.mark.parametrize(("marker", "roots"), [("notes.txt", ["other/deep/foreign"]), ("robot.toml", [])])
def test_only_a_project_is_searched_for_what_other_processes_create(project, marker, roots):
    run(project, "sh", "-c", f"mkdir -p own/deep other/deep; touch {marker}; chown -R {USER} .")
    program = (
        "import os, sage_cli.sudo; sage_cli.sudo.hand_back_project_at_exit(); open('own/deep/file', 'w'); "
        "os.system('mkdir -p new/deep; touch new/deep/file other/deep/foreign')"
    )
    assert run(project, sys.executable, "-c", program).returncode == 0
    assert roots_files(project) == roots


def test_advice_under_sudo_can_be_pasted(under_sudo, monkeypatch):
    monkeypatch.setenv("SAGE_LAB_HOME", "/srv/labs")
    expected = ["sudo", "SAGE_LAB_HOME=/srv/labs", f"{sys.prefix}/bin/sage-lab", "down", "--name", "mine"]
    assert shlex.split(format_lab_removal_command("mine")) == expected
