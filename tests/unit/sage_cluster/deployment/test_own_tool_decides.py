"""A node gets what the project's own tool installs, or the deployment is refused."""

import base64
import json
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
import zlib
from dataclasses import replace
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from importlib import metadata
from threading import Thread

import pytest

from sage_cluster import ConfigManager
from sage_cluster.config.schema import Config
from sage_cluster.deployment.requirements import read_requirements
from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.errors import DeploymentError
from tests.support.indexes import THIS_MACHINE, Indexes, commit_all, list_sent, make_source_project
from tests.support.programs import make_program
from tests.support.projects import lay_out
from tests.support.wheels import make_wheel


@pytest.fixture
def indexes(tmp_path, monkeypatch):
    """The default index has a stranger for every package that has a source of its own."""
    made = Indexes(tmp_path, monkeypatch)
    for name in ("member", "fork", "corplib"):
        made.add("public", name, "9.9")
    made.add("private", "corplib", "1.0")
    for version in ("1.0", "2.0"):
        made.add("public", "lib", version)
    return made


def run(tool, *arguments, cwd):
    subprocess.run([sys.executable, "-m", tool, *map(str, arguments), "-q"], cwd=cwd, check=True)


def read_modules(package):
    contents = {file.path: (file, b"".join(file.iter_chunks())) for file in package.files if file.path.endswith(".py")}
    return {
        path[5:]: zlib.decompress(data, -15) if file.is_deflated else data for path, (file, data) in contents.items()
    }


def assert_same_as_installed(package, site):
    assert list_sent(package) == sorted(path.name.removesuffix(".dist-info") for path in site.glob("*.dist-info"))
    assert read_modules(package) == {path.name: path.read_bytes() for path in site.glob("[a-z]*.py")}


def publish_source_archive(indexes, name):
    source, path = make_source_project(indexes.directory / name), indexes.directory / f"public/{name}/{name}-1.0.tar.gz"
    path.parent.mkdir()
    with tarfile.open(path, "w:gz") as archive:
        archive.add(source, f"{name}-1.0")
    indexes.publish(path)


def with_installed(**versions):
    return replace(THIS_MACHINE, installed=tuple(versions.items()))


@pytest.mark.parametrize("lockfile", ["uv.lock", "", pytest.param("pylock.toml", marks=pytest.mark.slow)])
def test_a_uv_workspace_gets_what_uv_installs(tmp_path, indexes, lockfile):
    indexes.add("public", "old", "1.0", requires=("lib<2",))
    fork = commit_all(make_source_project(tmp_path / "fork")).removeprefix("git+")
    tables = f"""
        [dependency-groups]\ndev = ["tester"]
        [tool.uv]\noverride-dependencies = ["lib>=2"]\nworkspace.members = ["member"]
        [tool.uv.sources]\nmember.workspace = true\nfork.git = "{fork}"\ncorplib.index = "corp"
        [[tool.uv.index]]\nname = "corp"\nurl = "{indexes.url("private")}"\nexplicit = true"""
    for name in ("tester", "windows"):
        indexes.add("public", name, "1.0")
    app = make_source_project(tmp_path / "app", ["member", "fork", "old", "windows; os_name == 'nt'"], tables)
    make_source_project(app / "member", ["corplib"])
    run("uv", "sync", "--no-dev", "--no-editable", cwd=app)
    if lockfile == "pylock.toml":
        run("uv", "export", "--no-dev", "-o", lockfile, cwd=app)
    if lockfile != "uv.lock":
        (app / "uv.lock").unlink()
    package = indexes.package(app, platform=with_installed(member="9.9", fork="1.0", corplib="1.0"))
    assert_same_as_installed(package, next(app.glob(".venv/lib/*/site-packages")))


def test_a_requirements_file_gets_what_pip_installs(tmp_path, indexes, monkeypatch):
    indexes.add("public", "settings", "0.1")
    indexes.add("public", "settings", "2.0", requires=("grammar",))
    publish_source_archive(indexes, "grammar")
    indexes.add("extra", "weak", "1.0", "md5")
    monkeypatch.setenv("EXTRA", indexes.url("extra"))
    fork = commit_all(make_source_project(tmp_path / "fork", version='dynamic = ["version"]'), "1.4")
    make_source_project(tmp_path / "app/member", ["lib<2"])
    text = f"--extra-index-url ${{EXTRA}}\nsettings\nweak\n./member\nfork @ {fork}\n"
    app = lay_out(tmp_path / "app", {"requirements.txt": text})
    run("pip", "install", "--target", tmp_path / "site", "-r", "requirements.txt", cwd=app)
    assert_same_as_installed(indexes.package(requirements=[app / "requirements.txt"]), tmp_path / "site")


POETRY = '[tool.poetry]\nname = "app"\nversion = "1"\n[tool.poetry.dependencies]\npython = "^3.9"\n'
SOURCE = '[[tool.poetry.source]]\nname = "corp"\nurl = "PRIVATE"\n'


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('lib = "^2.0"\npywin32 = {version = "306", platform = "win32"}', ["lib-2.0"]),
        ('lib = [{version = "^1", python = "<3.10"}, {version = "^2", python = ">=3.10"}]', ["lib-2.0"]),
        ('lib = {version = "*", optional = true}\nrecent = "*"', ["recent-1.0"]),
        (f'corplib = "*"\n{SOURCE}', ["corplib-1.0"]),
        (
            f'lib = "*"\ncorplib = {{version = "*", source = "corp"}}\n{SOURCE}priority = "explicit"',
            ["corplib-1.0", "lib-2.0"],
        ),
        ('member = {path = "member", develop = true}', ["member-1.0"]),
    ],
)
def test_a_poetry_project_without_a_lock(tmp_path, indexes, text, expected):
    indexes.add("public", "recent", "1.0")
    indexes.add("public", "recent", "2.0", requires=("lib\nRequires-Python: >=3.10",))
    app = lay_out(tmp_path / "app", {"pyproject.toml": POETRY + text.replace("PRIVATE", indexes.url("private"))})
    make_source_project(app / "member")
    assert list_sent(indexes.package(requirements=[app / "pyproject.toml"])) == expected


POETRY_LOCK = """
[[package]]
name = "corplib"
version = "1.0"
dependencies = {lib = {version = "*", optional = true}, fork = {version = "*", optional = true}}
extras = {fast = ["lib (>=1)"], other = ["fork"]}
source = {type = "legacy", url = "PRIVATE", reference = "corp"}
[[package]]
name = "lib"
version = "1.0"
markers = {main = "python_version >= '3.10'", dev = "os_name == 'nt'"}
[[package]]
name = "lib"
version = "2.0"
markers = "python_version < '3.10'"
[[package]]
name = "fork"
version = "9.9"
"""


def lay_out_poetry(indexes, dependencies='corplib = {version = "*", extras = ["fast"]}', lock=POETRY_LOCK):
    files = {"pyproject.toml": POETRY + dependencies, "poetry.lock": lock.replace("PRIVATE", indexes.url("private"))}
    return [lay_out(indexes.directory / "app", files) / "poetry.lock"]


def test_poetrys_lock_decides_on_versions_and_sources(indexes):
    assert read_modules(package := indexes.package(requirements=lay_out_poetry(indexes)))["corplib.py"].count(
        b"private"
    )
    assert list_sent(package) == ["corplib-1.0", "lib-1.0"]


@pytest.mark.slow
@pytest.mark.nightly
def test_a_poetry_application_without_a_module_of_its_name_is_sent_as_files(indexes):
    backend = '[build-system]\nrequires = ["poetry-core"]\nbuild-backend = "poetry.core.masonry.api"'
    app = lay_out(lay_out_poetry(indexes, f'lib = "*"\n{backend}')[0].parent, {"service/main.py": ""})
    assert read_modules(indexes.package(app)).keys() == {"lib.py", "service/main.py"}


@pytest.mark.parametrize("dependency", ['lib = "^3"', 'new = "*"', 'fork = {git = "https://example.invalid/fork"}'])
def test_an_outdated_lock_of_poetry_is_refused(indexes, dependency):
    with pytest.raises(DeploymentError, match=f"no version of {dependency.split()[0]}.*\n.*poetry lock"):
        indexes.package(requirements=lay_out_poetry(indexes, dependency))


@pytest.mark.slow
def test_a_file_with_another_digest_than_was_written_down_is_refused(tmp_path, indexes):
    files = f'files = [{{file = "corplib-1.0-py3-none-any.whl", hash = "sha256:{"0" * 64}"}}]\nextras ='
    hashed = lay_out(tmp_path, {"hashed.txt": f"lib==1.0 --hash=sha256:{'0' * 64}"}) / "hashed.txt"
    for requirements in (lay_out_poetry(indexes, lock=POETRY_LOCK.replace("extras =", files)), [hashed]):
        with pytest.raises(DeploymentError, match="DO NOT MATCH THE HASHES"):
            indexes.package(requirements=requirements)


@pytest.fixture
def locked(tmp_path, indexes):
    """A uv project whose lock has lib 1.0, although 2.0 would do."""
    app = make_source_project(tmp_path / "app", ["lib"])
    run("uv", "lock", "--upgrade-package", "lib==1.0", cwd=app)
    return app


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize(
    ("old", "new", "name"),
    [('["lib"]', '["lib", "fork"]', "fork"), ('["lib"]', '["lib"]\n[tool.uv.sources]\nlib.path = "lib"', "lib")],
)
def test_an_outdated_lock_of_uv_is_refused_and_not_changed(indexes, locked, old, new, name):
    assert list_sent(indexes.package(locked)) == ["app-1.0", "lib-1.0"]
    before = (locked / "uv.lock").read_bytes()
    make_source_project(locked / "lib")
    (locked / "pyproject.toml").write_text((locked / "pyproject.toml").read_text().replace(old, new))
    with pytest.raises(DeploymentError, match=f"out of date for {name}"):
        indexes.package(locked)
    assert (locked / "uv.lock").read_bytes() == before


@pytest.mark.slow
@pytest.mark.nightly
def test_a_new_version_of_a_member_hides_no_other_change_of_the_lock(tmp_path, indexes):
    tables = '[tool.uv]\nworkspace.members = ["member"]\nsources.member.workspace = true'
    app = make_source_project(tmp_path / "app", ["member"], tables)
    make_source_project(app / "member", tables="[tool.uv]\npackage = false")
    run("uv", "lock", cwd=app)
    make_source_project(app / "member", version='version = "2.0"')
    with pytest.raises(DeploymentError, match="out of date for member"):
        indexes.package(app)


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize(
    ("dependency", "tables", "problem"),
    [("lib>1", "", "the lock lacks lib>1"), ("lib", 'sources.lib.path = "lib"', "(?s)could not check.*UV_FROZEN=1")],
)
def test_a_lock_that_uv_cannot_check_is_not_trusted(indexes, locked, dependency, tables, problem):
    make_source_project(locked, [dependency], f'[tool.uv]\nrequired-version = "<0.1"\n{tables}')
    with pytest.raises(DeploymentError, match=problem):
        indexes.package(requirements=[locked / "uv.lock"])


@pytest.mark.slow
@pytest.mark.nightly
def test_a_requirements_file_that_is_not_read_is_reported(indexes, locked):
    file = lay_out(locked, {"requirements.txt": "lib"}) / "requirements.txt"
    assert [entry.path for entry in indexes.package(locked).left_out] == ["requirements.txt"]
    assert indexes.package(locked, [file]).left_out == ()


@pytest.mark.slow
@pytest.mark.nightly
def test_a_lock_replaces_what_the_node_has_only_if_that_is_replaceable(indexes, locked):
    assert list_sent(indexes.package(locked, platform=with_installed(lib="1.0"))) == ["app-1.0"]
    with pytest.raises(DeploymentError, match=r"lock has lib==1.0, and the node has lib==2.0\n.*deploy.replaceable"):
        indexes.package(locked, platform=with_installed(lib="2.0"), replaceable=[])
    assert "lib-1.0" in list_sent(indexes.package(locked, platform=with_installed(lib="2.0")))
    assert "lib-1.0" in list_sent(indexes.package(locked, platform=with_installed(lib="2.0"), replaceable=["lib"]))


@pytest.mark.slow
@pytest.mark.nightly
def test_further_requirements_keep_the_locked_versions(indexes, locked):
    indexes.add("public", "user", "1.0", requires=("lib",))
    assert list_sent(indexes.package(locked, ["user"])) == ["app-1.0", "lib-1.0", "user-1.0"]
    with pytest.raises(DeploymentError, match=r"the lock has lib==1\.0"):
        indexes.package(locked, ["lib>1"])


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize("has_lock", [True, False])
def test_a_directory_of_wheels_replaces_every_index(tmp_path, indexes, has_lock):
    index = f'[[tool.uv.index]]\nname = "corp"\nurl = "{indexes.url("private")}"\nexplicit = true'
    app = make_source_project(tmp_path / "app", ["corplib"], f'[tool.uv.sources]\ncorplib.index = "corp"\n{index}')
    if has_lock:
        run("uv", "lock", cwd=app)
    wheels = (tmp_path / "private/corplib").rename(tmp_path / "wheels")
    shutil.rmtree(tmp_path / "public")
    assert list_sent(indexes.package(app, wheels=wheels)) == ["app-1.0", "corplib-1.0"]


@pytest.mark.slow
def test_a_changed_member_is_deployed_without_its_secrets(tmp_path, indexes):
    tables = '[tool.uv]\nworkspace.members = ["member"]\nsources.member.workspace = true'
    app = make_source_project(tmp_path / "app", ["member"], tables)
    make_source_project(app / "member")
    assert list_sent(indexes.package(app)) == ["app-1.0", "member-1.0"]
    lay_out(make_source_project(app / "member", ["lib"]), {"member.py": "NEW = 1", ".env": "secret"})
    package = indexes.package(requirements=[app / "pyproject.toml"])
    assert (list_sent(package), read_modules(package)["member.py"]) == (["lib-2.0", "member-1.0"], b"NEW = 1")
    assert "member/.env" in [entry.path for entry in package.left_out]
    assert list_sent(indexes.package(app)) == ["app-1.0", "lib-2.0", "member-1.0"]


@pytest.mark.slow
@pytest.mark.nightly
def test_a_version_comes_from_git_although_files_are_omitted(tmp_path, indexes):
    app = make_source_project(tmp_path / "repository/app", version='dynamic = ["version"]')
    commit_all(lay_out(app.parent, {"notes.txt": "", "app/.env": "secret"}), "1.4.2")
    assert list_sent(indexes.package(app)) == ["app-1.4.2"]


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"machine": "aarch64" if THIS_MACHINE.machine == "x86_64" else "x86_64"}, "quick has an extension"),
        ({"libc": "glibc 2.17"}, "quick has an extension"),
        ({"python": "3.99.0"}, r"(?s)to build quick for the nodes.*uv python install 3\.99"),
    ],
)
def test_an_extension_that_would_not_run_on_the_node_is_refused(tmp_path, indexes, change, problem):
    python = "cp{}{}".format(*sys.version_info)
    quick = lay_out(make_source_project(tmp_path / "quick"), {"tag": f"{python}-{python}-linux_{THIS_MACHINE.machine}"})
    assert list_sent(indexes.package(requirements=[quick])) == ["quick-1.0"]
    with pytest.raises(DeploymentError, match=problem):
        indexes.package(requirements=[quick], platform=replace(THIS_MACHINE, **change))


@pytest.fixture
def protected_url(tmp_path):
    """The private index, for the user "me" with the password "p@ss"."""

    class Handler(SimpleHTTPRequestHandler):
        def send_head(self):
            if self.headers["Authorization"] == f"Basic {base64.b64encode(b'me:p@ss').decode()}":
                return super().send_head()
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Basic realm="private"')
            return self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=tmp_path / "private")) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.slow
@pytest.mark.parametrize("tool", ["uv", "poetry", "pip"])
def test_a_private_index_gets_its_password_and_a_wrong_one_brings_no_stranger(
    tmp_path, indexes, protected_url, monkeypatch, tool
):
    project = '[project]\nname = "app"\nversion = "1"\ndependencies = ["corplib==1.0"]\n'
    name, text, prefix = {
        "uv": ("pyproject.toml", f'{project}[[tool.uv.index]]\nname = "corp"\nurl = "URL"', "UV_INDEX_CORP"),
        "poetry": ("pyproject.toml", project + SOURCE.replace("PRIVATE", "URL"), "POETRY_HTTP_BASIC_CORP"),
        "pip": ("r.txt", f"--extra-index-url http://me:${{PIP_PASSWORD}}@{protected_url[7:]}\ncorplib==1.0", "PIP"),
    }[tool]
    requirements = [lay_out(tmp_path / "app", {name: text.replace("URL", protected_url)}) / name]
    indexes.add("public", "corplib", "1.0")
    monkeypatch.setenv(f"{prefix}_USERNAME", "me")
    monkeypatch.setenv(f"{prefix}_PASSWORD", "hunter2")
    with pytest.raises(DeploymentError, match="401") as caught:
        indexes.package(requirements=requirements)
    assert "hunter2" not in str(caught.value)
    monkeypatch.setenv(f"{prefix}_PASSWORD", "p%40ss" if tool == "pip" else "p@ss")
    assert b"private" in read_modules(indexes.package(requirements=requirements))["corplib.py"]
    assert not any(b"ss@127" in path.read_bytes() for path in (tmp_path / "cache").rglob("*.json"))


@pytest.mark.slow
@pytest.mark.nightly
def test_a_files_index_beats_uvs_variable(tmp_path, indexes, monkeypatch):
    monkeypatch.setenv("UV_DEFAULT_INDEX", indexes.url("public"))
    file = lay_out(tmp_path, {"r.txt": f"--index-url {indexes.url('private')}\ncorplib"}) / "r.txt"
    assert list_sent(indexes.package(requirements=[file])) == ["corplib-1.0"]


def test_an_unset_variable_is_named(tmp_path, indexes):
    file = lay_out(tmp_path, {"r.txt": "--extra-index-url ${NO_SUCH_INDEX}\ncorplib"}) / "r.txt"
    with pytest.raises(DeploymentError, match="NO_SUCH_INDEX, which is not set"):
        indexes.package(requirements=[file])


@pytest.mark.slow
@pytest.mark.nightly
def test_a_managed_environment_keeps_the_limits_of_serve(indexes, monkeypatch):
    indexes.add("public", "ray", "2.55.1", requires=("protobuf", "lib\nProvides-Extra: default"))
    for version in ("6.0", "7.0"):
        indexes.add("public", "protobuf", version)
    monkeypatch.setattr(Config, "environment_name", "managed")
    node = with_installed(ray="2.55.1", protobuf="6.0", lib="2.0")
    package = partial(indexes.package, requirements=["lib==1.0"], platform=node)
    assert list_sent(package()) == ["lib-1.0"]
    assert list_sent(package(replaceable=[])) == ["lib-1.0", "protobuf-6.0"]


@pytest.mark.slow
@pytest.mark.parametrize("tool", ["uv", "uv.lock", "poetry", "poetry.lock"])
def test_pips_no_index_brings_no_stranger_for_a_package_with_its_own_index(tmp_path, indexes, monkeypatch, tool):
    if tool.startswith("uv"):
        index = f'[[tool.uv.index]]\nname = "corp"\nurl = "{indexes.url("private")}"\nexplicit = true'
        make_source_project(tmp_path / "app", ["corplib", "lib"], f'[tool.uv.sources]\ncorplib.index = "corp"\n{index}')
        run("uv", "lock", "--upgrade-package", "lib==1.0", cwd=tmp_path / "app")
    else:
        source = SOURCE.replace("PRIVATE", indexes.url("private"))
        lay_out_poetry(
            indexes, f'lib = "*"\ncorplib = {{version = "*", source = "corp"}}\n{source}priority = "explicit"'
        )
    (tmp_path / f"app/{tool}.lock").unlink(missing_ok=True)
    for version in ("1.0", "9.9"):
        links = indexes.add("links", "corplib", version).parent
    shutil.copy(tmp_path / "public/lib/lib-1.0-py3-none-any.whl", links)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(links))
    package = indexes.package(requirements=[tmp_path / "app/pyproject.toml"])
    assert list_sent(package) == ["corplib-1.0", "lib-1.0"]
    assert b"private" in read_modules(package)["corplib.py"]


@pytest.fixture
def trace(tmp_path, monkeypatch):
    """The file that lists git's command lines. The repository private/fork is ready to be served."""
    commit_all(fork := make_source_project(tmp_path / "private/fork"))
    subprocess.run(["git", "update-server-info"], cwd=fork, check=True)
    (tmp_path / "bin").mkdir()
    make_program(tmp_path / "bin/git", f'#!/bin/sh\necho "$@" >>"$GIT_TRACE"\nexec {shutil.which("git")} "$@"\n')
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    monkeypatch.setenv("GIT_TRACE", str(tmp_path / "trace"))
    return tmp_path / "trace"


@pytest.mark.slow
@pytest.mark.parametrize("login", ["me:p%40ss", "p%40ss" + "x" * 20])
@pytest.mark.parametrize("place", ["metadata", "outdated lock"])
def test_a_git_password_that_uv_finds_by_itself_is_refused(tmp_path, indexes, protected_url, trace, place, login):
    line = f"fork @ git+{protected_url.replace('://', f'://{login}@')}/fork/.git@1.0"
    if place == "metadata":
        requirement = f"lib @ {make_wheel(tmp_path / 'dist', name='lib', requires=(line,)).as_uri()}"
    else:
        run("uv", "lock", cwd=make_source_project(tmp_path / "app"))
        project = tmp_path / "app/pyproject.toml"
        project.write_text(project.read_text().replace("dependencies = []", f'dependencies = ["{line}"]'))
        requirement = tmp_path / "app/uv.lock"
    trace.touch()
    with pytest.raises(DeploymentError, match=r"password in the git URL of 127.*/fork/.git\n.*\.netrc") as refusal:
        indexes.package(None, [requirement])
    assert "p%40ss" not in trace.read_text() + str(refusal.value)


@pytest.mark.slow
@pytest.mark.parametrize("place", ["requirements", "wheel", "dependencies", "sources", "lock"])
def test_a_password_in_a_git_url_reaches_no_command_line(tmp_path, indexes, protected_url, trace, place):
    url = protected_url.replace("://", "://me:p%40ss@")
    line = f"fork @ git+{url}/fork/.git@1.0"
    projects = {
        "requirements": lambda: None,
        "wheel": lambda: make_wheel(tmp_path / "dist", name="app", requires=(line,)),
        "dependencies": lambda: make_source_project(tmp_path / "app", [line], '[tool.uv]\nprerelease = "disallow"'),
        "sources": lambda: make_source_project(
            tmp_path / "app", ["fork"], f'[tool.uv.sources]\nfork = {{git = "{url}/fork/.git", tag = "1.0"}}'
        ),
    }
    project = projects["sources" if place == "lock" else place]()
    if place == "lock":
        run("uv", "lock", cwd=project)
        trace.write_text("")
    assert "fork-1.0" in list_sent(indexes.package(project, [line] * (place == "requirements")))
    assert "remote-http" in trace.read_text()
    assert [line for line in trace.read_text().splitlines() if "p%40ss" in line or "p@ss" in line] == []


@pytest.mark.slow
def test_a_lock_wins_with_the_file_of_config_init_except_over_a_special_build(tmp_path, indexes, locked):
    (config := ConfigManager(tmp_path / "init.yaml")).create_default_config()
    package = partial(indexes.package, None, [locked / "uv.lock"], replaceable=config.load().deploy.replaceable)
    assert list_sent(package(with_installed(lib="2.0"))) == ["lib-1.0"]
    assert list_sent(package(with_installed(lib="1.0+cu124"))) == []
    with pytest.raises(DeploymentError, match=r'lib==2.0\+cu124\n.*\["\*", "lib"\]'):
        package(with_installed(lib="2.0+cu124"))


def lay_out_lock(indexes, *names):
    """Write a Poetry project that locks version 1.0 of each package."""
    lock = "".join(f'[[package]]\nname = "{name}"\nversion = "1.0"\n' for name in names)
    return lay_out_poetry(indexes, "".join(f'{name} = "*"\n' for name in names), lock)


@pytest.mark.slow
@pytest.mark.nightly
def test_the_refusal_of_a_lock_is_short_and_its_command_helps(indexes):
    versions = {f"lib{number}": "2.0" for number in range(9)} | {"torch": "2.9+cu124"}
    for name in versions:
        indexes.add("public", name, "1.0")
    package = partial(indexes.package, None, lay_out_lock(indexes, *versions), with_installed(**versions))
    with pytest.raises(DeploymentError, match=r"(?s)cu124.*7 more") as caught:
        package(replaceable=[])
    assert len(str(caught.value).splitlines()) == 5
    (value,) = shlex.split(caught.value.fix.partition("sage-cluster config set deploy.replaceable")[2])
    assert len(list_sent(package(replaceable=json.loads(value)))) == len(versions)


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize("entry", ["L*", "app/poetry.lock", "names.txt"])
def test_a_pattern_or_file_replaces_only_packages_that_differ(tmp_path, indexes, monkeypatch, entry):
    monkeypatch.chdir(lay_out(tmp_path, {"names.txt": "lib==1.0\nlocal"}))
    lock, node = lay_out_lock(indexes, "lib", "local"), with_installed(lib="2.0", local="1.0")
    assert list_sent(indexes.package(None, lock, node, replaceable=[entry])) == ["lib-1.0"]


@pytest.mark.parametrize("entry", ["lib>=2", "lib, fork", "absent.txt"])
def test_a_replaceable_entry_without_effect_is_refused(indexes, entry):
    with pytest.raises(DeploymentError, match=entry):
        indexes.package(requirements=["lib"], replaceable=[entry])


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize("has_lock", [True, False])
def test_rays_dependencies_change_only_to_fit_a_replaced_package(tmp_path, indexes, has_lock):
    indexes.add("public", "ray", "2.61.0", requires=("fork", "model\nProvides-Extra: default"))
    indexes.add("public", "fork", "1.0")
    for version in ("1.0", "2.0"):
        indexes.add("public", "model", version, requires=(f"lib>={version}",))
    app = make_source_project(tmp_path / "app", ["lib<2", "member"], '[tool.uv.sources]\nmember.path = "member"')
    make_source_project(app / "member")
    if has_lock:
        run("uv", "lock", cwd=app)
    node = with_installed(ray="2.61.0", fork="1.0", model="2.0", lib="2.0")
    package = indexes.package(None, [app / "pyproject.toml"], node, replaceable=["*"])
    assert list_sent(package) == ["lib-1.0", "member-1.0", "model-1.0"]


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize(("name", "problem"), [("ray", "cannot replace Ray"), ("lib", "depends on lib>=2")])
def test_a_lock_does_not_win_over_ray(indexes, name, problem):
    for version in ("1.0", "2.61.0"):
        indexes.add("public", "ray", version, requires=("lib>=2\nProvides-Extra: default",))
    with pytest.raises(DeploymentError, match=problem):
        indexes.package(None, lay_out_lock(indexes, name), with_installed(ray="2.61.0", lib="2.0"), replaceable=["*"])


@pytest.mark.slow
@pytest.mark.nightly
def test_a_ray_that_no_index_has_is_reported_at_each_deployment(tmp_path, indexes):
    messages, node = [], with_installed(ray="3.0.0.dev0", lib="2.0")
    cache = WheelCache(tmp_path / "cache", None, ["*"], report=messages.append)
    for _ in range(2):
        assert len(cache.fetch_dependencies(None, node, read_requirements(["lib<2"]))) == 1
    assert sum("not checked against Ray" in message for message in messages) == 2


def test_a_project_may_require_the_installed_uv(indexes, tmp_path):
    tables = f'[tool.uv]\nprerelease = "disallow"\nrequired-version = ">={metadata.version("uv")}"'
    app = make_source_project(tmp_path / "app", ["lib"], tables)
    assert list_sent(indexes.package(requirements=[app / "pyproject.toml"])) == ["lib-2.0"]


def test_a_project_that_requires_another_uv_is_told_what_helps(indexes, tmp_path):
    tables = '[tool.uv]\nprerelease = "disallow"\nrequired-version = "==0.9.5"'
    app = make_source_project(tmp_path / "app", ["lib"], tables)
    with pytest.raises(DeploymentError, match=r"==0\.9\.5") as caught:
        indexes.package(requirements=[app / "pyproject.toml"])
    assert "uv export" in caught.value.fix
    assert "self update" not in str(caught.value)
