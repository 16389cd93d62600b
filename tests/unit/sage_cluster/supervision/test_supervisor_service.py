"""The parts of `supervisor install` that need no systemd: keys, units and the package."""

from __future__ import annotations

import os
import subprocess
import sys
from importlib.metadata import distributions, packages_distributions
from types import SimpleNamespace

import grimp
import pytest

from sage_cluster import ConfigManager
from sage_cluster.config.schema import DeployConfig
from sage_cluster.deployment.own_package import RUNTIME_DEPENDENCIES, build_sage_cluster_package
from sage_cluster.deployment.platform import NodePlatform, normalize_package_name
from sage_cluster.errors import DeploymentError
from sage_cluster.on_node.system import authorized_keys, systemd
from sage_cluster.steps import supervisor_service
from tests.support.programs import make_program


def platform(python="3.11.2"):
    installed = tuple(sorted({normalize_package_name(one.name): one.version for one in distributions()}.items()))
    return NodePlatform(python, "cp", "x86_64", "glibc 2.36", installed)


def test_a_key_is_added_once_and_revoked_and_other_lines_stay(tmp_path, monkeypatch):
    path, others = tmp_path / "keys", b"# caf\xe9\r\nssh-ed25519 AAAA me@laptop\n\nssh-ed25519 CCCC other.service"
    path.write_bytes(others)
    monkeypatch.setattr(authorized_keys, "AUTHORIZED_KEYS_PATH", str(path))
    for key, changed in (
        ("ssh-ed25519 OLD unit", True),
        ("ssh-ed25519 NEW unit", True),
        ("ssh-ed25519 NEW unit", False),
    ):
        assert authorized_keys.authorize({"key": key, "revoke": ["unit"]}) == {"changed": changed}
    assert path.read_bytes() == others + b"\nrestrict,pty ssh-ed25519 NEW unit\n"
    authorized_keys.authorize({"key": "", "revoke": ["unit"]})
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (others + b"\n", 0o600)


def test_an_argument_of_a_unit_means_itself():
    assert systemd.quote_exec_argument('/a b/100%/$HOME/"x"\\\n') == r'"/a b/100%%/$$HOME/\"x\"\\\n"'


def test_without_systemd_the_error_names_the_alternative(tmp_path, monkeypatch):
    monkeypatch.setattr(systemd, "SYSTEMD_RUNTIME_DIR", str(tmp_path / "none"))
    with pytest.raises(systemd.SystemdError, match="supervise --service"):
        systemd.ensure_services_start_at_boot()


def test_the_local_service_finds_the_programs_of_the_operator_s_path(tmp_path, monkeypatch):
    proxy = make_program(tmp_path / ".local" / "bin" / "proxy")
    status = '{"head": {"name": "head", "state": "stopped"}, "workers": []}'
    python = make_program(tmp_path / "python", f"#!/bin/sh\ncommand -v proxy && echo '{status}'\n")
    (tmp_path / "config.yaml").write_text("head: {host: head}")
    units = []
    monkeypatch.setenv("PATH", f"{proxy.parent}:{os.defpath}")
    monkeypatch.setattr(sys, "executable", str(python))
    monkeypatch.setattr(systemd, "ensure_services_start_at_boot", lambda: None)
    monkeypatch.setattr(systemd, "install_unit", lambda _, argv: units.append(argv))
    monkeypatch.setattr(supervisor_service.SupervisorProcess, "is_service", lambda _: True)
    supervisor_service.LocalService(SimpleNamespace(config=ConfigManager(tmp_path / "config.yaml"))).install()
    as_a_service = subprocess.run(units[0], env={"PATH": os.defpath}, capture_output=True, text=True, check=False)
    assert as_a_service.stdout.startswith(str(proxy))


def test_the_package_names_every_dependency_that_the_managers_import():
    graph = grimp.build_graph("sage_cluster", "sage_cli", include_external_packages=True, cache_dir=None)
    outside = {name for name in graph.modules if "." not in name} - {
        "sage_cluster",
        "sage_cli",
        *sys.stdlib_module_names,
    }
    owners = packages_distributions()
    # Only a subprocess of an installation imports rattler.
    assert graph.find_modules_that_directly_import("rattler") == {"sage_cluster.provisioning.environments.conda"}
    assert not graph.find_modules_that_directly_import("sage_cluster.provisioning.environments.conda")
    program = "import sys, sage_cluster.deployment_manager; sys.exit('poetry' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
    assert {normalize_package_name(owners[name][0]) for name in outside} - {
        "aiohttp",  # imported only to follow a job, and part of the ray[default] that a head has
        "poetry-core",  # imported only to read a project, which a supervisor on a node does not have
        "pydantic-core",
        "py-rattler",
    } == RUNTIME_DEPENDENCIES


def test_the_package_runs_by_itself(tmp_path):
    for file in build_sage_cluster_package(platform(), DeployConfig()).files:
        (tmp_path / file.path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file.path).write_bytes(b"".join(file.iter_chunks()))
    program = "import sage_cluster as s; s.ConfigManager('c.yaml').create_default_config(); print(s.__file__)"
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=tmp_path / "site", capture_output=True, text=True, check=True
    )
    assert done.stdout.startswith(str(tmp_path))


def test_a_head_with_an_old_python_is_refused():
    with pytest.raises(DeploymentError, match=r"needs Python 3\.11"):
        build_sage_cluster_package(platform("3.10.12"), DeployConfig())
