"""The supervisor as a systemd service on full machines: on the head, and on a controller as root and as a user."""

from __future__ import annotations

import json
from contextlib import closing

import pytest

from sage_cluster import ConfigManager, DeploymentManager
from sage_cluster.deployment.own_package import build_sage_cluster_package
from sage_lab import Lab, Topology, sweep
from sage_lab.doctor.vm import check_user_mode_linux
from sage_lab.machine.namespaces import call_on_host
from SageLibrary.selftest.stress.controller import CONFIG_PATH, INSTALL_DIR, ControllerNode
from tests.support.robot_runs import ROOT, run_module
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

NAME = "t-service"
SECONDS = 300


@pytest.fixture(autouse=True)
def _has_full_machines():
    if not (uml := check_user_mode_linux()).good:
        pytest.skip(f"{uml.found}: {uml.fix}")
    yield
    sweep(NAME)


def test_on_the_head_it_brings_the_cluster_back_after_a_power_failure(tmp_path):
    (tmp_path / "two.yaml").write_text("workers: 1\n")
    lab = {"SAGE_LAB": NAME, "SAGE_LAB_PROVIDER": "uml", "SAGE_LAB_TOPOLOGY": str(tmp_path / "two.yaml")}
    options = ["--outputdir", str(tmp_path), "--variable", "WORKER_COUNT:1", "--include", "systemd"]
    done = run_module("robot", *options, "robot/team.robot", cwd=ROOT, seconds=4 * SECONDS, **lab)
    assert "1 test, 1 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize("user", ["root", "sage"])
def test_on_a_controller_it_survives_a_reboot_and_a_stop(user):
    lab = Lab.up(Topology(workers=0), name=NAME, provider="uml")
    with lab.entered(), closing(DeploymentManager(ConfigManager(lab.config_path))) as deployment:
        (platform,) = deployment.platforms()
    config = deployment.config.load_config()
    config["head"]["dashboard"] = False
    ControllerNode(lab, "head", config).install(
        call_on_host(lambda: build_sage_cluster_package(platform, deployment.config.load().deploy))
    )

    def shell(line, user="root"):
        done = lab.run("head", ["sh", "-c", line], user=user, timeout=SECONDS)
        return done.returncode, done.stdout + done.stderr

    def run(command):
        program = f"PYTHONPATH={INSTALL_DIR}/site {config['head']['python_path']} -m sage_cluster.cli"
        return shell(f"{program} --config {CONFIG_PATH} --wait 60 {command}", user)

    def supervised_head():
        status = json.loads(run("status --json 2> /dev/null")[1])
        return status["head"]["state"], (status["supervised_by"] or {}).get("is_service")

    assert shell(f"chown -R {user} {INSTALL_DIR}")[0] == 0
    if user != "root":
        assert "sudo loginctl enable-linger sage" in run("supervisor install")[1]
        assert (
            shell("systemctl unmask systemd-logind && systemctl start systemd-logind && loginctl enable-linger sage")[0]
            == 0
        )
    for command in ("start", "supervisor install"):
        status, output = run(command)
        assert status == 0, output
    lab.node("head").power_off()
    lab.node("head").power_on()
    wait_for(supervised_head, ("running", True), SECONDS)
    assert run("stop")[0] == 0
    assert supervised_head() == ("stopped", True)
    assert run("supervisor uninstall")[0] == 0
    assert supervised_head() == ("stopped", None)
    assert "sage-supervisor" not in shell("find /etc/systemd /home/sage/.config")[1]
