"""A KubeRay manifest defines the application and the cluster of `sage-test try`."""

from __future__ import annotations

import json

import pytest
import yaml
from robot import running

from sage_apps.spec.kuberay.groups import parse_quantity
from sage_apps.spec.kuberay.manifest import read_manifest
from sage_apps.spec.service import Service
from sage_test.project.applications import find_applications
from sage_test.trial.cluster import ClusterOptions
from sage_test.trial.request import FaultOptions, Trial, TrialOptions

CODE = {"kind": "ConfigMap", "metadata": {"name": "code"}, "data": {"job.py": "import ray.data", "MODE": "fast"}}


def group(container=None, **spec):
    volumes = [{"name": "v", "configMap": {"name": "code"}}]
    return {**spec, "template": {"spec": {"containers": [container or {}], "volumes": volumes}}}


HEAD = group({"volumeMounts": [{"name": "v", "mountPath": "/code"}]}, rayStartParams={"num-cpus": "0"})


@pytest.fixture
def trial(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("SAGE_LAB_RAY", raising=False)
    (tmp_path / "shop.py").touch()

    def make(*groups, kind="RayJob", spec=None, cluster=None, env=(), faults=(), target="", **options):
        cluster = {"headGroupSpec": HEAD, "workerGroupSpecs": list(groups), **(cluster or {})}
        own = {"entrypoint": "python /code/job.py"} if kind == "RayJob" else {}
        own = own or {"serveConfigV2": "applications: [{import_path: 'shop:app'}]"}
        document = {"kind": kind, "spec": {**own, "rayClusterSpec": cluster, **(spec or {})}}
        (tmp_path / "m.yaml").write_text(yaml.safe_dump_all([CODE, document, {"kind": "Secret"}]))
        cluster_options = ClusterOptions(is_default_lab=True, **options)
        return Trial.from_options(
            TrialOptions(["m.yaml"], cluster_options, env=env, faults=FaultOptions(faults, target=target))
        )

    return make


def test_a_rayjob_runs_the_script_of_its_config_map(trial):
    variables = [{"name": "MODE", "valueFrom": {"configMapKeyRef": {"name": "code", "key": "MODE"}}}]
    runtime_env = "pip: [tqdm, '--find-links /wheels']\nenv_vars: {LEVEL: 3.10}"
    found = trial(group({"env": variables}, replicas=1), spec={"runtimeEnvYAML": runtime_env})
    sources = found.definition.sources
    (mount,) = sources.mounts
    assert found.definition.command == "python /code/job.py"
    assert (str(mount.target), mount.is_head_only) == ("/code", True)
    assert (mount.source / "job.py").read_text() == "import ray.data"
    assert sources.requirements[:2] == ("ray[data]", "tqdm")
    assert sources.environment == {"MODE": "fast", "LEVEL": "3.10"}


def test_groups_become_workers_as_far_as_the_lab_holds_them(trial):
    limits = {"cpu": "1500m", "memory": "2Gi", "nvidia.com/gpu": 1}
    found = trial(
        group({"resources": {"requests": {"cpu": 64}}}, groupName="cpu", replicas=9),
        group({"resources": {"limits": limits}}, groupName="gpu", rayStartParams={"resources": '"{\\"a\\": 2}"'}),
    )
    assert found.cluster.description.startswith("3 workers of 8 CPU, 1 worker of 2 CPU and 1 GPU and 2 a, a head of 0")
    assert found.cluster.settings["ssh.workers.1.memory"] == str(2 << 30)
    assert found.cluster.differences[:3] == [
        "the group cpu has 3 workers instead of 9",
        "the group gpu has 1 workers instead of 0",
        "num_cpus of cpu is 8 instead of 64",
    ]


def test_what_is_ignored_is_named_in_the_suite(trial):
    variables = [{"name": "RAY_REDIS_ADDRESS", "value": "r"}, {"name": "KEY", "valueFrom": {"secretKeyRef": {}}}]
    found = trial(group({"env": variables}, replicas=1, rayStartParams={"port": "1"}), spec={"jobId": "a"})
    (differences,) = [
        text
        for text in running.TestSuite.from_string(found.render_fault_table()).metadata.values()
        if "ignored" in text
    ]
    assert "jobId, rayStartParams.port, variable KEY, variable RAY_REDIS_ADDRESS, the document Secret" in differences


def test_rays_keepalive_applies_unless_the_manifest_or_an_option_sets_one(trial):
    name = "RAY_grpc_client_keepalive_time_ms"
    assert trial(group(replicas=1)).cluster.settings["cluster.keepalive"] == "300"
    worker = group({"env": [{"name": name, "value": "20000"}]}, replicas=1)
    assert trial(worker).cluster.settings[f"worker.env.{name}"] == '"20000"'
    assert trial(worker, env=[f"{name}=30000"]).cluster.settings[f"worker.env.{name}"] == '"30000"'


def test_options_override_the_manifest(trial):
    cluster = trial(group(replicas=1, rayStartParams={"num-cpus": "4"}), workers=2, cpus=3, head_cpus=1).cluster
    assert (cluster.workers, cluster.settings["worker.num_cpus"], cluster.settings["head.num_cpus"]) == (2, "3", "1")


@pytest.mark.parametrize(
    ("release", "faults", "pin", "is_recoverable", "difference"),
    [
        ("2.52.0", (), ["ray==2.52.0"], False, "the GCS is not fault tolerant"),
        ("2.52.0", ["head lost"], [], True, "Ray is not 2.52.0: a lab's recoverable GCS needs"),
        ("2.9.0", (), [], True, "Ray is not 2.9.0: only ray"),
    ],
)
def test_the_release_and_the_gcs_follow_the_manifest(trial, release, faults, pin, is_recoverable, difference):
    cluster = {"rayVersion": release, "gcsFaultToleranceOptions": {}}
    found = trial(group(replicas=2), kind="RayService", cluster=cluster, faults=faults)
    assert [one for one in found.application.requirements if "==" in one] == pin
    assert ("recovery.keep_workers" in found.cluster.settings) is is_recoverable
    assert found.cluster.differences[0].startswith(difference)


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ({"spec": {"entrypoint": None}}, "has no entrypoint"),
        ({"spec": {"entrypoint": "python /app/main.py"}}, "mount=DIRECTORY:/app"),
        (
            {"spec": {"entrypoint": "python a.py", "runtimeEnvYAML": "working_dir: https://u:pw@h/a.zip"}},
            "at https://h/",
        ),
        ({"cluster": {"workerGroupSpecs": []}}, "no worker group"),
        ({"cluster": {"workerGroupSpecs": [{"replicas": "two"}]}}, "not a valid RayJob"),
        ({"faults": ["head lost"]}, "a job ends with its head"),
        ({"faults": ["reboot"], "target": "every node"}, "a job ends with its head"),
    ],
)
def test_what_cannot_run_is_refused_with_the_reason(trial, arguments, problem):
    with pytest.raises(ValueError, match=problem):
        trial(group(replicas=1), **arguments)


def test_quantities_round_up():
    assert list(map(parse_quantity, ["200m", 1.5, "2", "1Ki", "1M", "1e3"])) == [1, 2, 2, 1024, 10**6, 1000]


def test_an_upgrade_runs_the_code_of_its_own_config_map(tmp_path):
    for version in ("1", "2"):
        spec = {
            "serveConfigV2": "applications: [{import_path: 'job:app'}]",
            "rayClusterConfig": {"headGroupSpec": HEAD},
        }
        documents = [{**CODE, "data": {"job.py": version}}, {"kind": "RayService", "spec": spec}]
        (tmp_path / f"{version}.yaml").write_text(yaml.safe_dump_all(documents))
    upgraded = Service.from_arguments(str(tmp_path / "1.yaml")).load_next_version(str(tmp_path / "2.yaml"))
    assert (upgraded.sources.path / "job.py").read_text() == "2"


def with_variables(**variables):
    return group({"env": [{"name": name, "value": value} for name, value in variables.items()]}, replicas=1)


@pytest.fixture
def read(tmp_path):
    def read_text(text):
        (tmp_path / "m.yaml").write_text(text)
        return read_manifest(tmp_path / "m.yaml")

    return read_text


@pytest.mark.parametrize("dump", [yaml.safe_dump, json.dumps])
def test_a_list_is_read_as_its_items(read, dump):
    job = {"kind": "RayJob", "spec": {"rayClusterSpec": {"headGroupSpec": HEAD}}}
    manifest = read(dump({"items": [CODE, job, {"kind": "Service"}], "kind": "List"}))
    assert (list(manifest.groups[0].volumes), manifest.ignored) == (["/code"], ["the document Service"])


def test_init_finds_a_list_but_no_reference_to_a_job(tmp_path):
    (tmp_path / "list.yaml").write_text(yaml.safe_dump({"kind": "List", "items": [{"kind": "RayJob"}]}))
    (tmp_path / "patch.yaml").write_text(yaml.safe_dump({"target": {"kind": "RayJob"}}))
    assert [path.name for path in find_applications(tmp_path)] == ["list.yaml"]


def test_a_selector_finds_its_cluster_by_name_and_namespace(read):
    clusters = [
        {
            "kind": "RayCluster",
            "metadata": {"name": name, "namespace": namespace, "annotations": {"ray.io/ft-enabled": "true"}},
            "spec": {"rayVersion": release},
        }
        for name, namespace, release in [("a", "prod", "2.50.0"), ("b", "prod", "2.51.0"), ("b", "test", "2.52.0")]
    ]
    job = {"kind": "RayJob", "metadata": {"namespace": "prod"}, "spec": {"clusterSelector": {"ray.io/cluster": "b"}}}
    manifest = read(yaml.safe_dump_all([*clusters, job]))
    assert (manifest.ray_version, manifest.has_gcs_fault_tolerance) == ("2.51.0", True)
    assert read(yaml.safe_dump_all([clusters[1], job])).ignored == []


def test_a_selected_cluster_that_is_missing_is_named(trial):
    found = trial(spec={"entrypoint": "python shop.py", "clusterSelector": {"ray.io/cluster": "shared"}})
    assert "RayCluster shared is not in this file" in found.cluster.differences[0]
    assert "rayClusterSpec" in found.definition.manifest.ignored


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("kind: Secret\n---\nkind: RayJob\nspec:\n  {{- toYaml . }}", "m.yaml:5: .*helm template"),
        ("kind: RayJob\nspec:\n  entrypoint: python {{ .Values.script }}", "m.yaml:3: .*helm template"),
        ("kind: Secret\n---\nkind: RayJob\nspec: a: b", "m.yaml:4"),
        ("kind: List\nitems: []", "no application"),
        pytest.param("---\nkind: A\n" * 80_000, "more than 5000 documents", id="many documents"),
    ],
)
def test_an_unusable_file_is_refused_with_the_reason(read, text, problem):
    with pytest.raises(ValueError, match=problem):
        read(text)


def test_other_braces_are_no_helm_template(read):
    assert read("kind: RayJob  # {{ .Values.kind }}\nspec:\n  entrypoint: echo {{env.KEY}} {{ .Data }}")


@pytest.mark.parametrize("depth", [300, 3000])
def test_nested_start_parameters_are_refused(trial, depth):
    with pytest.raises(ValueError, match="resources is nested"):
        trial(group(rayStartParams={"resources": '{"a":' * depth + "1" + "}" * depth}))


@pytest.mark.parametrize(
    ("image", "declared", "release"),
    [
        ("mirror/rayproject/ray-llm:2.52.0-py311", "2.55.1", "2.52.0"),
        ("team/ray-reports:2.3.0", "2.55.1", "2.55.1"),
        ("team/ray:2.3.0", "2.55.1", "2.55.1"),
        ("mirror/ray:2.52.0", None, "2.52.0"),
        ("team/xray:2.52.0", None, ""),
    ],
)
def test_only_the_tag_of_rays_image_is_a_release(trial, image, declared, release):
    cluster = {"rayVersion": declared, "headGroupSpec": group({"image": image})}
    found = trial(group(replicas=1), kind="RayService", cluster=cluster)
    assert found.definition.manifest.ray_version == release
    assert any("release is unknown" in line for line in found.cluster.differences) == (not release)


def test_variables_expand_as_in_a_pod(trial):
    found = trial(with_variables(A="db", B="$(A):1", C="$$(A) $A $(", D="$(F)", E="$(D)", F=None))
    expected = {"A": "db", "B": "db:1", "C": "$(A) $A $(", "D": "$(F)", "E": "$(F)", "F": ""}
    assert found.definition.sources.environment == expected
    assert [line.split()[0] for line in found.cluster.differences if "--env" in line] == ["D", "E"]


def test_the_expansion_of_variables_is_bounded(trial):
    with pytest.raises(ValueError, match="expand to more than"):
        trial(with_variables(**{f"V{level + 1}": f"$(V{level})" * 10 for level in range(7)}))


def test_the_driver_gets_the_heads_variables(trial):
    found = trial(
        with_variables(ROLE="worker", SAME="1", GIVEN="worker"),
        cluster={"headGroupSpec": with_variables(ROLE="head", SAME="1", GIVEN="head", OWN="1")},
        spec={"entrypoint": "python shop.py"},
        env=["GIVEN=option"],
    )
    assert found.definition.sources.environment == {"ROLE": "worker", "SAME": "1", "GIVEN": "option", "OWN": "1"}
    assert found.definition.sources.driver_environment == {"ROLE": "head"}
    assert [line.split()[-2:] for line in found.cluster.differences[:-1]] == [["workers:", "ROLE"], ["head:", "OWN"]]


@pytest.mark.parametrize(("kind", "timeout"), [("RayJob", None), ("RayService", '"5"')])
def test_nodes_get_what_the_operator_adds(trial, kind, timeout):
    settings = trial({**with_variables(RAY_SERVE_KV_TIMEOUT_S="9"), "groupName": "gpu"}, kind=kind).cluster.settings
    assert [settings[f"{role}.env.RAY_NODE_TYPE_NAME"] for role in ("head", "worker")] == ['"headgroup"', '"gpu"']
    assert [settings.get(f"{role}.env.RAY_SERVE_KV_TIMEOUT_S") for role in ("head", "worker")] == [timeout, '"9"']
