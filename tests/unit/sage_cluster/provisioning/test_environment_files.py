"""The files of a managed environment: verified on the controller, and handled by the node's shell script."""

import shutil
import subprocess
from types import SimpleNamespace

import pytest

from sage_cluster.config.schema import Config, DeployConfig
from sage_cluster.deployment import tools
from sage_cluster.deployment.lockfile import LockedPackage
from sage_cluster.errors import CommandTimeoutError, DeploymentError, NodeError
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.system.environment import environment_of
from sage_cluster.on_node.system.login_shell import EnvironmentNotFoundError
from sage_cluster.provisioning.environments import packages
from sage_cluster.provisioning.environments.lock import EnvironmentLockfile, Platform
from sage_cluster.provisioning.environments.node import NodeEnvironment
from sage_cluster.provisioning.environments.packages import PackageCache, compute_file_digest
from tests.support.waiting import wait_for
from tests.support.wheels import make_wheel

NAMES = [f"python3.12.1-ray2.{minor}.0-abcdef" for minor in range(55, 60)]


def run_here(_, argv, timeout, stdin):
    done = subprocess.run(argv, input=b"".join(stdin), capture_output=True, timeout=timeout, check=False)
    return SimpleNamespace(stdout=done.stdout.decode(), stderr=done.stderr.decode())


def environment(directory, name=NAMES[0], host="head"):
    config = Config.model_validate({"head": {"host": host, "sage_home": f"{directory}/my home"}})
    shared, pool = SimpleNamespace(load=lambda: config), SimpleNamespace(run=run_here)
    return NodeEnvironment(
        SimpleNamespace(config=shared, pool=pool, report=lambda *_: None), get_head_node(config), name
    )


def test_a_transfer_resumes_and_a_failed_installation_leaves_nothing(tmp_path):
    installer, wheel, node = tmp_path / "micromamba", tmp_path / "a.whl", environment(tmp_path)
    installer.write_text("#!/bin/sh\necho No space left on device; exit 1\n")
    wheel.write_bytes(bytes(range(256)) * 9000)
    with pytest.raises(NodeError, match=r"a\.whl arrived damaged"):
        node.install({installer: compute_file_digest(installer), wheel: "0" * 64}, node.query_installation_state())
    with pytest.raises(NodeError, match="No space left"):
        node.install({installer: "not sent again", wheel: compute_file_digest(wheel)}, node.query_installation_state())
    assert [path.name for path in (tmp_path / "my home/environments").iterdir()] == [".lock"]


def test_pruning_spares_the_previous_one_another_nodes_and_one_in_use(tmp_path):
    root = tmp_path / "my home/environments"
    anothers, unused, in_use, previous, current = NAMES
    for name in NAMES:
        (root / name).mkdir(parents=True)
        (root / name / ".complete").touch()
        if name == anothers:
            environment(tmp_path, name, "other").activate("")
    with subprocess.Popen([shutil.copy("/bin/sh", root / in_use)], stdin=subprocess.PIPE):
        environment(tmp_path, current).activate(previous)
    assert {path.name for path in root.glob("python*")} == set(NAMES) - {unused}
    assert (root / "current").resolve().name == current


def test_a_package_with_another_digest_is_refused(tmp_path):
    (tmp_path / "micromamba-2-0.conda").write_text("altered")
    lock = EnvironmentLockfile(
        python="3.12.1", ray="2.61.0", conda={"linux-64/micromamba-2-0.conda": "0" * 64}, wheels={}
    )
    with pytest.raises(DeploymentError, match="locked SHA-256"):
        PackageCache(DeployConfig(cache=f"{tmp_path}/cache", wheels=str(tmp_path)), print).fetch_files(
            lock, Platform("x86_64", 28)
        )
    assert not list((tmp_path / "cache/packages").iterdir())


def test_another_environment_fetches_only_the_wheels_that_are_not_cached(tmp_path, monkeypatch):
    wheels, fetched = [make_wheel(tmp_path, name=name) for name in ("ray", "dill")], []

    def download(_, lines, __, directory):
        fetched.append([line.split()[0] for line in lines])
        for line in lines:
            shutil.copy(line.split()[2].removeprefix("file://"), directory)

    lock = {
        path.name: LockedPackage(
            path.name.split("-")[0], "1.0", path.as_uri(), (f"sha256:{compute_file_digest(path)}",)
        )
        for path in wheels
    }
    monkeypatch.setattr(packages, "_run_conda_helper", lambda *_: {"linux-64/python-3.12.1-0.conda": "0" * 64})
    monkeypatch.setattr(packages.Resolver, "resolve", lambda *_: lock)
    monkeypatch.setattr(packages.WheelCache, "download", download)
    cache = PackageCache(DeployConfig(cache=f"{tmp_path}/cache"), print)
    first = cache.resolve_lockfile("3.12", "2.61", Platform("x86_64", 28))
    (tmp_path / "cache/packages" / wheels[1].name).write_text("damaged")
    assert cache.resolve_lockfile("3.12.1", "2.61", Platform("x86_64", 28)).name == first.name
    assert fetched == [["ray", "dill"], ["dill"]]


def test_a_download_reports_how_much_has_arrived(tmp_path, monkeypatch):
    monkeypatch.setattr(tools, "PROGRESS_INTERVAL_SECONDS", 0.01)
    reports = []
    with tools.report_download(reports.append, "fetching", tmp_path):
        (tmp_path / "a.whl").write_bytes(bytes(2 << 20))
        wait_for(lambda: reports[-1], "fetching: 2 MiB so far", 30)
    assert reports[0] == "fetching"


def test_a_tool_runs_after_the_prefix_and_a_lab_without_one_is_told(monkeypatch):
    for name, value in {"SAGE_LAB": "a", "SAGE_CONFIG": "b", "SAGE_FETCH_PREFIX": "echo 'a  b'"}.items():
        monkeypatch.setenv(name, value)
    assert tools.run_tool(["false"], {}, "fetch", "").stdout == "a  b false\n"
    monkeypatch.delenv("SAGE_FETCH_PREFIX")
    with pytest.raises(DeploymentError, match="sage-lab exec --with-index"):
        tools.run_tool(["false"], {}, "fetch", "")


@pytest.mark.parametrize("name", ["../a.conda", "noarch/../a.conda", "https://example.org/a.conda", "noarch/-a.conda"])
def test_a_lock_from_a_node_names_only_files_of_the_channel(name):
    with pytest.raises(ValueError, match="pattern"):
        EnvironmentLockfile(python="3.12.1", ray="2.61.0", conda={name: "0" * 64}, wheels={})


def test_a_directory_with_a_quote_is_refused_before_anything_is_sent(tmp_path):
    with pytest.raises(NodeError, match="path with quotes"):
        environment(tmp_path / "it's").query_installation_state()


def test_only_a_complete_environment_is_used_also_by_the_heads_service(tmp_path):
    config = Config.model_validate({"head": {"sage_home": str(tmp_path)}}).with_environment_name(NAMES[0])
    spec, prefix = {**get_head_node(config).spec, "sage_home": "/of/the/service"}, tmp_path / "environments" / NAMES[0]
    (prefix / "bin").mkdir(parents=True)
    for program in ("python", "ray"):
        (prefix / "bin" / program).touch(0o755)
    with pytest.raises(EnvironmentNotFoundError, match="'sage-cluster start' installs it"):
        environment_of(spec)
    (prefix / ".complete").touch()
    assert environment_of(spec).ray == f"{prefix}/bin/ray"


def test_the_nodes_configuration_follows_the_environment(tmp_path):
    home = tmp_path / "my home"
    for name, directory in ((NAMES[0], home / "environments" / NAMES[0]), ("", home / "deploy/current")):
        directory.mkdir(parents=True)
        (directory / ".complete").touch()
        (directory / "config.yaml").write_text(name)
        environment(tmp_path, name).activate("")
        assert (home / "config.yaml").read_text() == name


def test_a_timeout_names_the_setting_of_its_step(tmp_path):
    def time_out(*_, **__):
        raise CommandTimeoutError("too slow")

    node = environment(tmp_path)
    node._context.pool.run = time_out
    with pytest.raises(CommandTimeoutError, match=r"longer cluster\.answer_timeout"):
        node.query_installation_state()
    with pytest.raises(CommandTimeoutError, match=r"longer deploy\.timeout"):
        node.activate("")
