"""The head's part in a roll. robot/changes.robot runs the pin's builder and a drain against a real Serve."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from ray.core.generated.gcs_pb2 import ActorTableData

from sage_cluster.on_node.declared_work import serve_drain
from sage_cluster.on_node.declared_work.serve_pin import pin_application
from sage_cluster.on_node.deploy.pins import link_pinned_release
from sage_cluster.on_node.ray_api import hosted_work
from sage_cluster.on_node.ray_api.grpc_call import ProtobufMessage
from sage_cluster.on_node.starting.versions import HEAD_VERSIONS_VARIABLE

APPLICATION = {"name": "shop", "import_path": "shop:build", "args": {"size": 2}}


def test_a_pinned_application_can_import_its_builder(tmp_path):
    pin = link_pinned_release({"sage_home": str(tmp_path), "pin_name": "shop-2", "release": "1-shop-2"})["path"]
    config = pin_application(APPLICATION, [pin])
    first, builder_directory, last = config["runtime_env"]["env_vars"]["PYTHONPATH"].split(":")
    module, function = config["import_path"].split(":")
    assert (first, last) == (pin, "${PYTHONPATH}")
    assert f"def {function}(" in Path(builder_directory, f"{module}.py").read_text()
    assert (config["args"]["import_path"], config["args"]["args"]) == ("shop:build", {"size": 2})


def test_the_pin_precedes_the_python_path_of_a_listed_deployment():
    own = {"name": "Model", "ray_actor_options": {"num_cpus": 2, "runtime_env": {"env_vars": {"PYTHONPATH": "/own"}}}}
    plain = {"name": "Front", "num_replicas": 2}
    pinned, other = pin_application({**APPLICATION, "deployments": [own, plain]}, ["/pin"])["deployments"]
    assert pinned["ray_actor_options"] == {"num_cpus": 2, "runtime_env": {"env_vars": {"PYTHONPATH": "/pin:/own"}}}
    assert other == plain


@pytest.mark.parametrize(("runtime_env", "paths"), [({}, []), ({"image_uri": "shop:2"}, ["/pin"])])
def test_an_application_without_a_pin_is_unchanged(runtime_env, paths):
    application = {**APPLICATION, "runtime_env": runtime_env}
    assert pin_application(application, paths) == application


@pytest.mark.parametrize(("version", "is_told"), [("2.49.2", True), ("2.59.0", True), ("", True), ("2.60.0", False)])
def test_only_a_serve_that_may_miss_a_drain_is_told(monkeypatch, version, is_told):
    raylet, calls = SimpleNamespace(role="raylet", environ=[f"{HEAD_VERSIONS_VARIABLE}={version}"]), []
    monkeypatch.setattr(serve_drain, "find_session_processes", lambda _: [raylet])
    monkeypatch.setattr(serve_drain, "run_in_ray_python", lambda *arguments: calls.append(arguments[-2:]))
    spec = {"temp_dir": "", "address": "head", "head_port": 1, "node_id": "ab", "timeout": 8, "answer_timeout": 1}
    serve_drain.announce_drain(spec)
    assert calls == [("ab", "8")] * is_told


@pytest.mark.parametrize(
    ("limit", "restarts", "by_drains", "kind"),
    [(1, 1, 1, "restartable"), (1, 1, 0, "actor"), (1, 3, 2, "actor"), (0, 0, 0, "actor"), (-1, 9, 0, "restartable")],
)
def test_a_drain_uses_up_no_restart_of_an_actor(limit, restarts, by_drains, kind):
    actor = ActorTableData(max_restarts=limit, num_restarts=restarts, num_restarts_due_to_node_preemption=by_drains)
    assert hosted_work._describe_actor(ProtobufMessage(actor.SerializeToString()))["kind"] == kind
