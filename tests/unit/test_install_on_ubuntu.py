"""install.sh and build.sh under Ubuntu's conditions, which stand-in programs imitate."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from sage_lab.machine.user_namespace import get_user_namespace_advice
from tests.support.programs import make_program

ROOT = Path(__file__).parents[2]
SUCCESS = "everything that is needed is installed"
REAL = ("bash", "cat", "cp", "cut", "dirname", "env", "grep", "mkdir", "mktemp", "rm", "sha256sum", "touch", "true")
OF_EVERY_LAB = ("ssh", "ip", "nft", "nsenter", "ping")
OF_MACHINES = ("virsh", "libvirtd", "qemu-img", "qemu-system-x86_64", "mmdebstrap", "dnsmasq", "mke2fs", "newuidmap")
LOGS = 'echo "${0##*/} $*" >>"$LOG"'
APT_CACHE = """case "$2" in
    "") echo " 500 file:/mirror noble/main amd64 Packages" ;;
    {lacks}) echo "  Candidate: (none)" ;;
    *) echo "  Candidate: 1.0" ;;
esac"""
PYTHON = """case "$*" in
    --version) echo "Python 3.{minor}.0" ;;
    *version_info*) exec {real} -c "import sys; sys.version_info = (3, {minor}, 0); $2" ;;
    *ensurepip*) {has_venv} ;;
    "-m venv --clear .venv") rm -rf .venv; mkdir -p .venv/bin; cp "$0" .venv/bin/python; touch .venv/bin/activate ;;
esac"""


class Workstation:
    """A checkout of an ordinary user whose sudo needs a password, with only the programs that a test adds."""

    def __init__(self, root):
        self.root, self.programs = root, root / "programs"
        self.programs.mkdir()
        for name in REAL:
            (self.programs / name).symlink_to(shutil.which(name))
        (root / "pyproject.toml").touch()
        (root / "constraints.txt").touch()
        (root / "subuid").write_text("someone:100000:65536\n")
        for name in ("provision/controller/install.sh", "provision/box/build.sh", "provision/uml/prepare.sh"):
            text = (ROOT / name).read_text().replace(":/usr/sbin:/sbin", "").replace("$EUID", "1000")
            text = text.replace("/opt/vagrant", f"{root}/hashicorp").replace("/etc/subuid", f"{root}/subuid")
            (root / name).parent.mkdir(parents=True)
            make_program(root / name, text.replace("/usr/share/keyrings", str(root)))
        (root / "debian-archive-keyring.gpg").touch()
        self.add(*OF_EVERY_LAB, "apt-get", "curl")
        self.add("sudo", script="exit 1")
        self.add("id", script="echo someone")
        self.add("apt-cache", script=APT_CACHE.format(lacks="vagrant"))
        self.add_python("python3", 12)

    def add(self, *names, script=""):
        for name in names:
            make_program(self.programs / name, f"#!/bin/sh\n{LOGS}\n{script}\n")

    def add_python(self, name, minor, has_venv="true"):
        self.add(name, script=PYTHON.format(minor=minor, real=sys.executable, has_venv=has_venv))

    def run(self, *arguments, script="provision/controller/install.sh"):
        environment = {"PATH": str(self.programs), "LOG": str(self.root / "log")}
        argv = [self.root / script, *arguments]
        return subprocess.run(argv, env=environment, capture_output=True, text=True, check=False, timeout=60)

    def calls(self):
        return (self.root / "log").read_text().splitlines()


@pytest.fixture
def ubuntu(tmp_path):
    return Workstation(tmp_path)


def packages_in(output):
    (command,) = (line for line in output.splitlines() if "apt-get install" in line)
    return set(command.partition("--no-install-recommends")[2].split())


@pytest.mark.parametrize("what", ["vm", "uml", "fresh"])
def test_missing_packages_fail_the_installation(ubuntu, what):
    done = ubuntu.run(what)
    assert done.returncode == 1
    assert "mmdebstrap" in packages_in(done.stderr)
    assert SUCCESS not in done.stdout


def test_the_printed_command_omits_packages_that_the_distribution_lacks(ubuntu):
    done = ubuntu.run("vm")
    assert not packages_in(done.stderr) & {"vagrant", "vagrant-libvirt"}
    assert "'.venv/bin/sage-lab doctor' prints the steps for HashiCorp's Vagrant" in done.stderr
    assert (ubuntu.root / ".venv" / "installed").exists()


def test_the_printed_command_has_vagrant_where_it_is_packaged(ubuntu):
    ubuntu.add("apt-cache", script=APT_CACHE.format(lacks="nothing"))
    done = ubuntu.run("vm")
    assert packages_in(done.stderr) >= {"vagrant", "vagrant-libvirt"}
    assert "HashiCorp" not in done.stderr


def test_without_package_lists_vagrant_is_not_declared_unavailable(ubuntu):
    ubuntu.add("apt-cache")
    done = ubuntu.run("vm")
    assert done.returncode == 1
    assert "sudo apt-get update, then run this again" in done.stderr
    assert "HashiCorp" not in done.stderr


def test_with_sudo_the_available_packages_are_installed(ubuntu):
    ubuntu.add("sudo", script='shift; exec env "$@"')
    done = ubuntu.run("vm")
    (install,) = (call for call in ubuntu.calls() if call.startswith("apt-get -qq install"))
    assert "qemu-utils" in install
    assert "vagrant" not in install
    assert (done.returncode, "HashiCorp" in done.stderr) == (1, True)


def test_missing_packages_are_named_even_if_pip_fails(ubuntu):
    python = PYTHON.format(minor=12, real=sys.executable, has_venv="true")
    ubuntu.add("python3", script=f'[ "$2" != pip ] || exit 7\n{python}')
    done = ubuntu.run("vm")
    assert done.returncode == 7
    assert "PIP_INDEX_URL" in done.stderr
    assert "qemu-utils" in packages_in(done.stderr)


def test_restricted_user_namespaces_end_the_uml_build_with_their_fix(ubuntu):
    ubuntu.add("unshare", script="exit 1")
    (ubuntu.root / ".venv" / "bin").mkdir(parents=True)
    make_program(ubuntu.root / ".venv" / "bin" / "python", f'#!/bin/sh\nexec {sys.executable} "$@"\n')
    done = ubuntu.run(script="provision/uml/prepare.sh")
    assert done.returncode == 1
    cause, fix = done.stderr.splitlines()
    assert "user namespace" in cause
    assert fix == f"  -> {get_user_namespace_advice()}"


def test_a_complete_machine_succeeds(ubuntu):
    ubuntu.add(*OF_MACHINES)
    ubuntu.add("vagrant", script="echo vagrant-libvirt")
    done = ubuntu.run("vm")
    assert (done.returncode, done.stderr) == (0, "")
    assert SUCCESS in done.stdout


def test_the_managers_are_installed_without_the_packages_of_labs(ubuntu):
    (ubuntu.programs / "nft").unlink()
    done = ubuntu.run()
    assert (done.returncode, packages_in(done.stderr)) == (0, {"nftables"})
    assert SUCCESS not in done.stdout


@pytest.mark.parametrize(
    ("arguments", "more"), [((), set()), (("runner",), {"qemu-system-x86", "e2fsprogs", "faketime"})]
)
def test_fresh_needs_qemu_only_for_the_runner(ubuntu, arguments, more):
    ubuntu.add("git", "unshare")
    assert packages_in(ubuntu.run("fresh", *arguments).stderr) == {"mmdebstrap", *more}


@pytest.mark.parametrize("minor", [10, 15])
def test_an_unsupported_python_is_refused_before_anything_is_made(ubuntu, minor):
    ubuntu.add_python("python3", minor)
    done = ubuntu.run()
    assert done.returncode == 1
    assert f"Python 3.11 to 3.14 is needed, but python3 is Python 3.{minor}.0" in done.stderr
    assert not (ubuntu.root / ".venv").exists()


def test_an_environment_of_an_old_python_is_replaced_by_that_of_a_newer_one(ubuntu):
    ubuntu.add_python("python3", 10)
    ubuntu.add_python("python3.12", 12)
    (ubuntu.root / ".venv" / "bin").mkdir(parents=True)
    (ubuntu.root / ".venv" / "bin" / "python").symlink_to(ubuntu.programs / "python3")
    assert ubuntu.run().returncode == 0
    assert ubuntu.run().returncode == 0
    assert [call for call in ubuntu.calls() if "-m venv" in call] == ["python3.12 -m venv --clear .venv"]


def test_the_venv_package_is_that_of_the_chosen_python(ubuntu):
    ubuntu.add_python("python3", 10)
    ubuntu.add_python("python3.12", 12, has_venv="false")
    done = ubuntu.run()
    assert (done.returncode, packages_in(done.stderr)) == (1, {"python3.12-venv"})


@pytest.mark.parametrize(
    ("unshare", "fix"),
    [
        ("echo --map-root-user", "util-linux 2.38 or later"),
        ('[ "$1" = --help ] && echo --map-auto', "'user namespaces' that 'sage-lab doctor' prints"),
    ],
    ids=["22.04", "24.04"],
)
def test_a_build_that_cannot_enter_a_user_namespace_names_the_fix(ubuntu, unshare, fix):
    ubuntu.add(*OF_MACHINES, "debugfs")
    ubuntu.add("unshare", script=unshare)
    done = ubuntu.run("disk", script="provision/box/build.sh")
    assert done.returncode == 1
    assert fix in done.stderr.splitlines()[-1]


def test_the_printed_command_leaves_servers_to_the_script_that_does_not_start_them(ubuntu):
    ubuntu.add("ldconfig")
    script = ubuntu.root / "provision/controller/install.sh"
    script.write_text(script.read_text().replace("/usr/lib/postgresql", str(ubuntu.root)))
    (command,) = (line for line in ubuntu.run("dev").stderr.splitlines() if "apt-get install" in line)
    assert command.endswith(f" && sudo {ubuntu.root}/provision/controller/install-servers.sh postgresql")
    assert command.count("postgresql") == 1
