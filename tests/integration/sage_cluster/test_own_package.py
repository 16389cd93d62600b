"""The supervisor's package works on a Python that has none of its dependencies. It needs the package index."""

from __future__ import annotations

import platform
import subprocess
import sys
import zlib

from sage_cluster.config.schema import DeployConfig
from sage_cluster.deployment.own_package import build_sage_cluster_package
from sage_cluster.deployment.platform import NodePlatform
from sage_lab.machine.namespaces import call_on_host


def test_it_brings_all_that_it_needs(tmp_path):
    bare = NodePlatform(platform.python_version(), "cp", platform.machine(), " ".join(platform.libc_ver()), ())
    package = call_on_host(lambda: build_sage_cluster_package(bare, DeployConfig(cache=str(tmp_path / "cache"))))
    for file in package.files:
        data = b"".join(file.iter_chunks())
        (tmp_path / file.path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file.path).write_bytes(zlib.decompress(data, -15) if file.is_deflated else data)
    (tmp_path / "config.yaml").write_text("head: {setup_commands: [cd /]}\n")
    program = "import prometheus_client, sage_cluster.cluster_manager, sage_cluster.cli; sage_cluster.cli.main()"
    argv = [sys.executable, "-S", "-c", program, "--config", "../config.yaml", "config", "check"]
    done = subprocess.run(argv, cwd=tmp_path / "site", capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
