"""Package indexes in directories, and projects that are built without any download."""

import hashlib
import json
import os
import subprocess
import sys
from dataclasses import replace
from platform import python_version

from sage_cluster import ConfigManager, DeploymentManager
from tests.support.projects import HERE, lay_out
from tests.support.wheels import make_wheel

THIS_MACHINE = replace(
    HERE, python=python_version(), machine=os.uname().machine, libc=os.confstr("CS_GNU_LIBC_VERSION")
)
BACKEND = """
import base64, hashlib, os, subprocess, sys, tomllib, zipfile
def build_wheel(directory, *_, **__):
    project = tomllib.load(open("pyproject.toml", "rb"))["project"]
    name = project["name"]
    version = project.get("version") or subprocess.getoutput("git describe --tags --dirty")
    tag = open("tag").read() if os.path.exists("tag") else "py3-none-any"
    info, needs = f"{name}-{version}.dist-info", "".join(f"Requires-Dist: {n}\\n" for n in project["dependencies"])
    files = {
        f"{name}.py": open(f"{name}.py").read(),
        f"{info}/METADATA": f"Metadata-Version: 2.1\\nName: {name}\\nVersion: {version}\\n{needs}",
        f"{info}/WHEEL": f"Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: {tag}\\n",
    }
    digest = lambda text: base64.urlsafe_b64encode(hashlib.sha256(text.encode()).digest()).decode().rstrip("=")
    rows = [f"{path},sha256={digest(text)},{len(text)}" for path, text in files.items()]
    files[f"{info}/RECORD"] = "\\n".join([*rows, f"{info}/RECORD,,"])
    with zipfile.ZipFile(f"{directory}/{name}-{version}-{tag}.whl", "w") as archive:
        for path, text in files.items():
            archive.writestr(path, text)
    return f"{name}-{version}-{tag}.whl"
"""


def make_source_project(directory, dependencies=(), tables="", version='version = "1.0"'):
    """Write a project that is named after its directory. Its module says where it comes from."""
    pyproject = (
        '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
        f'[project]\nname = "{directory.name}"\n{version}\ndependencies = {json.dumps(dependencies)}\n{tables}\n'
    )
    module = {f"{directory.name}.py": "ORIGIN = 'source'\n"}
    return lay_out(directory, {"pyproject.toml": pyproject, "backend.py": BACKEND, **module})


def commit_all(directory, tag="1.0"):
    script = (
        'git init -q && git add -A && git -c user.name=t -c user.email=t@example.org commit -qm one && git tag "$0"'
    )
    subprocess.run(["sh", "-c", script, tag], cwd=directory, check=True)
    return f"git+{directory.as_uri()}"


def list_sent(package):
    """Return name-version of each distribution in a package."""
    return sorted({file.path.split("/")[1][:-10] for file in package.files if ".dist-info/" in file.path})


class Indexes:
    """Indexes below a directory. The one named "public" is pip's and uv's default; no other is ever asked."""

    def __init__(self, directory, monkeypatch):
        self.directory = directory
        for name in [name for name in os.environ if name.startswith(("PIP_", "UV_", "POETRY_"))]:
            monkeypatch.delenv(name)
        (directory / "public").mkdir()
        lay_out(directory, {"uv/uv.toml": f'index = [{{url = "{self.url("public")}", default = true}}]'})
        environ = {"PIP_CONFIG_FILE": os.devnull, "PIP_INDEX_URL": self.url("public"), "PIP_RETRIES": "0"}
        environ |= {"XDG_CONFIG_HOME": directory, "XDG_CACHE_HOME": directory / "xdg", "UV_PYTHON": sys.executable}
        for name, value in environ.items():
            monkeypatch.setenv(name, str(value))

    def url(self, index):
        return (self.directory / index).as_uri()

    def add(self, index, name, version, algorithm="sha256", **options):
        files = {f"{name}.py": f"ORIGIN = '{index}'\n".encode()}
        wheel = make_wheel(self.directory / index / name, files, name=name, version=version, **options)
        return self.publish(wheel, algorithm)

    def publish(self, path, algorithm="sha256"):
        with path.with_name("index.html").open("a") as page:
            page.write(
                f'<a href="{path.name}#{algorithm}={hashlib.new(algorithm, path.read_bytes()).hexdigest()}">x</a>'
            )
        return path

    def package(self, project=None, requirements=(), platform=THIS_MACHINE, **settings):
        """Return what `deploy` would send."""
        settings |= {"cache": self.directory / "cache", "requirements": list(requirements)}
        config = self.directory / "config.yaml"
        config.write_text(json.dumps({"head": {"host": "127.0.0.1"}, "deploy": settings}, default=str))
        return DeploymentManager(ConfigManager(config)).create_deployment_package(project, platform)
