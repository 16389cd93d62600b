"""What the wheel and the sdist carry, and how installed code finds it."""

import os
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SHIPPED = ("Vagrantfile", "compose.yaml", "constraints.txt", "provision", "resources", "robot")
pytestmark = pytest.mark.xdist_group("wheel")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """The files of a wheel that was built from the sdist."""
    place = tmp_path_factory.mktemp("wheel")
    build = [sys.executable, "-m", "hatchling", "build", "--directory", place, "--target"]
    subprocess.run([*build, "sdist"], cwd=ROOT, check=True)
    with tarfile.open(next(place.glob("*.tar.gz"))) as sdist:
        sdist.extraction_filter = getattr(tarfile, "data_filter", None)
        sdist.extractall(place / "source")
    subprocess.run([*build, "wheel"], cwd=next((place / "source").iterdir()), check=True)
    with zipfile.ZipFile(next(place.glob("*.whl"))) as wheel:
        for member in wheel.infolist():
            Path(wheel.extract(member, place / "site")).chmod(member.external_attr >> 16 & 0o777)
    return place / "site"


def installed(site, directory, *arguments):
    directory.mkdir(exist_ok=True)
    environ = {"PATH": os.environ["PATH"], "PYTHONPATH": site, "HOME": directory, "SAGE_LAB_HOME": directory / "labs"}
    return subprocess.run([sys.executable, *arguments], cwd=directory, env=environ, capture_output=True, text=True)  # noqa: PLW1510


@pytest.mark.slow
def test_the_wheel_has_every_file_with_its_mode(site):
    def files(*names):
        paths = [path for name in names for path in (ROOT / name, *(ROOT / name).rglob("*")) if path.is_file()]
        return [
            path for path in paths if not {"__pycache__", "controller", "defects"} & {*path.relative_to(ROOT).parts}
        ]

    packages = [path.parent.relative_to(ROOT) for path in ROOT.glob("libraries/*/__init__.py")]
    places = {path: site / "sage_cli/shipped" / path.relative_to(ROOT) for path in files(*SHIPPED)}
    places |= {path: site / path.relative_to(ROOT / "libraries") for path in files(*packages)}
    assert len(places) > 300
    assert [path for path, place in places.items() if not place.is_file()] == []
    assert [path for path, place in places.items() if (path.stat().st_mode ^ place.stat().st_mode) & 0o100] == []


def test_installed_code_uses_its_own_data_and_the_users_cache(site, tmp_path):
    program = (
        "from sage_lab.providers.uml.kernel import get_image_cache_directory; "
        "from sage_lab.providers.vagrant.box import BOX_BUILD_SCRIPT; "
        "print(get_image_cache_directory(), BOX_BUILD_SCRIPT, sep='\\n')"
    )
    done = installed(site, tmp_path, "-c", program)
    assert done.stdout.splitlines() == [
        f"{tmp_path}/.cache/sage-lab/box",
        f"{site}/sage_cli/shipped/provision/box/build.sh",
    ]


@pytest.mark.slow
def test_a_new_project_finds_the_installed_vocabulary(site, tmp_path):
    assert installed(site, tmp_path, "-m", "sage_test.running.cli", "init").returncode == 0
    done = installed(site, tmp_path, "-m", "robot", "--dryrun", "--loglevel", "INFO", "robot")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "[ ERROR ]" not in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "status", "text"),
    [
        ("sage_lab.cli vocabulary unrelated", 0, "Start Unrelated Processes On Node"),
        ("sage_test.running.cli plan lifecycle", 0, "Cluster Starts On Clean Nodes"),
        ("sage_test.running.cli defects --list", 1, "in a clone"),
    ],
)
def test_commands_work_in_an_empty_directory(site, tmp_path, command, status, text):
    done = installed(site, tmp_path, "-m", *command.split())
    assert (done.returncode, text in done.stdout + done.stderr) == (status, True), done.stdout + done.stderr


def test_no_message_tells_an_installed_user_to_run_make():
    errors = (ROOT / "docs/errors.md").read_text(encoding="utf-8").partition("made from the source by `make docs`")[2]
    targets = [
        line.partition(":")[0] for line in (ROOT / "Makefile").read_text().splitlines() if ": " in line and "##" in line
    ]
    assert errors
    assert [name for name in ("install.sh", *(f"make {target}" for target in targets)) if name in errors] == []
