"""The key `image`: its settings, its import, and what `container.sh` asks of an engine."""

import json
import shutil
import subprocess

import pytest
import yaml

from sage_cluster.config.environment import has_requested_versions
from sage_cluster.config.images import ImageLock
from sage_cluster.config.schema import Config
from sage_cluster.config_manager import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.answers import parse_answer_as_type
from sage_cluster.nodes.container import build_container_command, build_function_prefix, make_container_error
from sage_cluster.nodes.program import build_command_line
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.on_node.protocol import WatchMessage
from sage_cluster.on_node.session.stop import stop
from sage_cluster.on_node.starting.start import start
from sage_cluster.on_node.system.login_shell import login_environ
from sage_cluster.on_node.system.logind import get_logout_cleanup_warnings
from sage_cluster.provisioning.environments.image import find_image
from tests.support.cluster_command import call
from tests.support.programs import make_program
from tests.support.waiting import wait_for

IMAGE_ID = "a" * 64
ENGINE = """#!/bin/sh
printf '%s\\n' "$@" >>"$HOME/$1"
case $1 in
    container) case $4 in *Mounts*) echo "${LAYOUT:-:}" ;; *) echo "${STATE:-}" ;; esac; [ -n "${STATE+set}" ] ;;
    image) [ -z "${IMAGE_ERROR:-}" ] && echo "sha256:aa [PATH=${IMAGE_PATH:-/bin}] /" || ! echo "$IMAGE_ERROR" >&2 ;;
    ps) [ "${LISTED:-never}" != "$2" ] && [ "${LISTED:-}" != yes ] || echo "<$(tail -n 1 "$HOME/container")>" ;;
    diff) [ -n "${STATE+set}" ] && printf '%s\\n' "${CHANGES:-}" ;;
    cp) if [ "$3" = - ]; then tar -cC "$HOME/layer" ".${2#*:}"; else cp -a "$HOME/layer${2#*:}" "$3"; fi ;;
    run) printf '%s\\nend\\n' "${CONTENTS:-}" ;;
    info) echo "${INFO:-}" ;;
    exec) [ "$2" = --interactive ] || exit "${BUSY:-3}" ;;
esac
"""


def pin(data, edited=None):
    lock = ImageLock(sections=Config.model_validate(data).requested_images.sections, ids={"ray:1": IMAGE_ID})
    lock = ImageLock.model_validate(json.loads(lock.model_dump_json()))
    return Config.model_validate(data if edited is None else edited).with_environment_name(lock.environment_name, lock)


@pytest.fixture(params=["dash", "bash"])
def home(tmp_path, request):
    for engine in ("docker", "podman"):
        make_program(tmp_path / "bin" / engine, ENGINE)
    make_program(tmp_path / "bin/id", '#!/bin/sh\n[ "$1" = -un ] && echo ann || echo 2000\n')
    (tmp_path / "bin/sh").symlink_to(shutil.which(request.param))
    return tmp_path


def make_spec(home, image="ray:1", **settings):
    chosen_directory = {"temp_dir": f"{home}/t {{user}}", "private_dirs": []}
    return get_head_node(pin({"head": {"image": image, **settings}})).spec | chosen_directory


def run(home, argv, **environ):
    environ |= {"HOME": str(home), "PATH": f"{home}/bin:/usr/bin:/bin"}
    return subprocess.run(argv, env=environ, input="", capture_output=True, text=True, check=False, timeout=30)


def test_an_operation_asks_a_nodes_engine_for_its_image_once(tmp_path, monkeypatch):
    (path := tmp_path / "config.yaml").write_text("head: {host: head, image: 'ray:1'}")
    context, calls = ClusterContext.of(ConfigManager(path)), []
    monkeypatch.setattr(RayNodes, "manage_container", lambda *call: calls.append(call[2]) or f"image-id={IMAGE_ID}")
    by_name = get_head_node(context.config.load().with_environment_name(""))
    by_id = get_head_node(pin({"head": {"host": "head", "image": "ray:1"}}))
    for _ in range(2):
        with context.operations.exclusive("start cluster", dry_run=True):
            assert [find_image(context, node, may_pull=True) for node in (by_name, by_id)] == [IMAGE_ID] * 2
    assert calls == ["find"] * 2


def test_specific_sections_override_the_name_and_add_options():
    config = pin(
        {
            "cluster": {"image": {"name": "ray:1", "engine": "podman", "run_options": ["-v /a:/a"]}},
            "workers_ssh_hosts": [{"host": "a", "image": {"run_options": ["--privileged"]}}],
            "worker_groups": {"gpu": {"hosts": "b", "image": "cuda", "num_gpus": 1}},
        }
    )
    plain, gpu = (node.spec["container"] for node in get_worker_nodes(config))
    assert (plain["id"], plain["options"], plain["gpu_options"]) == (IMAGE_ID, ["-v", "/a:/a", "--privileged"], [])
    assert (gpu["name"], gpu["gpu_options"]) == ("cuda", ["--device", "nvidia.com/gpu=all"])


@pytest.mark.parametrize(
    ("image", "is_same"),
    [("ray:1", True), ("ray:2", False), (None, False), ({"name": "ray:1", "run_options": ["-m 9g"]}, False)],
)
def test_a_new_worker_gets_the_pinned_image_whatever_the_file_says(image, is_same):
    config = pin({"cluster": {"image": "ray:1"}}, {"cluster": {"image": image}, "workers_ssh_hosts": "new"})
    assert get_worker_nodes(config)[0].spec["container"]["id"] == IMAGE_ID
    assert has_requested_versions(config.environment_name, config) == is_same


def test_a_repair_stays_on_the_host_until_the_cluster_has_switched():
    assert build_function_prefix(get_head_node(Config.model_validate({"head": {"image": "a"}})).spec, start) == []


@pytest.mark.parametrize(
    ("cluster", "command", "message"),
    [
        ({"image": "--privileged"}, "config check", "an image's name"),
        ({"image": {"engine": "podman"}}, "config check", "has no name"),
        ({"image": "a", "ray_version": "2.61"}, "config check", "not supported with an image"),
        ({"image": "a"}, "supervisor install --on head", "not supported with an image"),
        *(
            ({"image": {"name": "a", "run_options": [option]}}, "config check", message)
            for option, message in {
                "-e A=hunter2": "put it into env",
                "--env=A=hunter2": "put it into env",
                "-e NVIDIA_API_KEY=hunter2": "put it into env",
                "-eA=hunter2": "put it into env",
                "-e 'A=hunter2": "quotes",
                "-u0": "SSH user",
                "-v /a:/a bash": "only options",
            }.items()
        ),
    ],
)
def test_unsupported_settings_are_refused_without_showing_secrets(tmp_path, cluster, command, message):
    (tmp_path / "c.yaml").write_text(yaml.safe_dump({"cluster": cluster}))
    done = call("--config", tmp_path / "c.yaml", *command.split())
    assert done.exit_code
    assert message in done.output
    assert "hunter2" not in done.output


def test_the_docker_section_is_imported_and_omissions_are_listed(tmp_path):
    docker = {
        "image": "ray:1",
        "worker_image": "cuda",
        "use_podman": True,
        "run_options": ["-v", '"$HOME/my data":/data', "-e A=hunter2 --net=host", "-v $(pwd):/app"],
        "worker_run_options": ["--gpus all", "-e B=$B"],
    }
    (tmp_path / "ray.yaml").write_text(yaml.safe_dump({"provider": {"head_ip": "a"}, "docker": docker}))
    done = call("--config", tmp_path / "c.yaml", "config", "import", tmp_path / "ray.yaml")
    data = yaml.safe_load((tmp_path / "c.yaml").read_text())
    assert data["cluster"]["image"] == {"name": "ray:1", "engine": "podman", "run_options": ["-v '~/my data:/data'"]}
    assert data["worker"] == {"image": {"name": "cuda", "run_options": ["--gpus all"]}, "env": {"A": "hunter2"}}
    assert data["head"] == {"host": "a", "env": {"A": "hunter2"}}
    assert all(omitted in done.output for omitted in ("--net=host", "$(pwd)", "-e B"))
    assert "hunter2" not in done.output


def test_options_stay_text_and_secrets_stay_off_the_command_line(home):
    image = {"name": "ray:1", "run_options": ["--label 'a=$(id) !'", "-v ~/a:~/b"]}
    spec = make_spec(home, image, env={"A": "hunter2"}, num_gpus=1)
    argv = build_command_line(spec["pythons"], start, spec, "")
    assert sum(map(len, argv)) < 40_000  # the login shell gets one argument, which Linux limits to 128 KiB
    assert run(home, argv).returncode == 0
    expected = {"a=$(id) !", f"{home}/a:{home}/b", f"{home}/t ann:{home}/t ann", "--gpus", "2000:2000", IMAGE_ID}
    assert expected <= {*(home / "run").read_text().splitlines()}
    assert "hunter2" not in (home / "run").read_text() + (home / "exec").read_text()


def test_a_container_that_cannot_be_asked_is_kept(home):
    done = run(home, build_container_command(make_spec(home), "release"), STATE="true a b", BUSY="126")
    assert "does not answer" in done.stderr
    assert not (home / "rm").exists()


def test_a_container_that_cannot_be_inspected_does_not_count_as_removed(home):
    done = run(home, build_container_command(make_spec(home), "release"), LISTED="yes")
    assert (done.returncode, "cannot be inspected" in done.stderr) == (125, True)


@pytest.mark.parametrize("action", ["start", "release"])
def test_a_stopped_container_that_cannot_be_inspected_is_removed(home, action):
    assert run(home, build_container_command(make_spec(home), action), LISTED="--all").returncode == 0
    assert ((home / "rm").exists(), (home / "run").exists()) == (True, action == "start")


@pytest.mark.parametrize(
    ("error", "message"), [("No such image: a", "is missing"), ("template: no key", "cannot inspect the image ray:1")]
)
def test_an_engines_error_is_not_a_missing_image(home, error, message):
    assert message in run(home, build_container_command(make_spec(home), "find"), IMAGE_ERROR=error).stderr


def release_with_files(home, names, mounts=""):
    paths = [home / name for name in names]
    changes = "\n".join({f"A {one}" for path in paths for one in (path, *path.parents)})
    environ = {"STATE": "false a b", "CHANGES": changes, "LAYOUT": f"/app:{home}/.sage:{mounts}"}
    return run(home, build_container_command(make_spec(home), "release"), **environ)


def write_files(directory, text, *names):
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def test_new_files_are_saved_beside_earlier_ones_and_without_mounted_ones(home):
    names = ["ray_results/run/ckpt", "my notes", ".cache/torch/w", ".cache/huggingface/mounted"]
    write_files(home / f"layer{home}", "new", *names)
    store = home / ".sage/container-home"
    write_files(store, "old", "ray_results/run/ckpt")
    assert release_with_files(home, names, f"{home}/.cache/huggingface:").returncode == 0
    saved = {str(path.relative_to(store)): path.read_text() for path in store.rglob("*") if path.is_file()}
    assert saved == {**dict.fromkeys(names[:3], "new"), "ray_results/run/ckpt.~1~": "old"}
    assert (home / "rm").exists()


def test_new_files_elsewhere_in_the_container_are_saved_without_packages_and_scratch(home):
    written = ["app/out/my model", "tmp/ray_results/w", "tmp/ray_results/x", "srv/beside", "opt/model.bin"]
    written += ["var/lib/shop/orders.db", "usr/local/share/nltk_data/words", "etc/shop.conf", "var/log/shop.log"]
    scratch = ["tmp/ray/address", "tmp/tmpab12", "usr/sbin/docker-init", "opt/env/site-packages/six.py", "etc/mtab"]
    scratch += ["usr/local/bin/pip", "usr/lib/libgit.so", "var/lib/dpkg/status", "etc/vulkan/nvidia_icd.json"]
    write_files(home / "layer", "new", *written, *scratch, "srv/data/mounted")
    added = [*written, *scratch, "tmp/ray_results", "srv", "srv/data", "srv/data/mounted"]
    changes = "\n".join([*(f"A /{name}" for name in added), "C /tmp", "C /app/out"])
    spec = make_spec(home)
    environ = {"STATE": "false a b", "CHANGES": changes, "LAYOUT": f"/app:{home}:/srv/data:"}
    assert run(home, build_container_command(spec, "release"), **environ).returncode == 0
    (saved,) = home.glob(".sage/logs/*/job_files_container_*")
    assert {str(path.relative_to(saved)) for path in saved.rglob("*") if path.is_file()} == set(written)
    assert (saved.stat().st_mode & 0o777, (home / "rm").exists()) == (0o700, True)


def test_edits_of_the_images_files_are_saved_without_their_unchanged_neighbours(home):
    edited = ["app/my state.db", "opt/shop/订单.csv", "etc/shop.conf"]
    write_files(home / "layer", "edited", *edited, "etc/passwd", "opt/env/site-packages/six.py")
    write_files(home / "layer", "unchanged", "app/main.py", "opt/shop/prices.csv", "srv/touched/data")
    directories = ["app", "opt", "opt/shop", "etc", "srv", "srv/touched"]
    changes = "\n".join(f"C /{name}" for name in [*edited, *directories, "etc/passwd", "opt/env/site-packages/six.py"])
    environ = {"STATE": "false a b", "CHANGES": f"{changes}\nD /opt/gone", "LAYOUT": f"/app:{home}:"}
    assert run(home, build_container_command(make_spec(home), "release"), **environ).returncode == 0
    (saved,) = home.glob(".sage/logs/*/job_files_container_*")
    assert {str(path.relative_to(saved)) for path in saved.rglob("*") if path.is_file()} == set(edited)
    assert (home / "rm").exists()


def test_a_container_in_which_jobs_wrote_only_to_mounts_leaves_nothing(home):
    assert release_with_files(home, ["ray_results/run"], f"/app:{home}:").returncode == 0
    assert ((home / "cp").exists(), (home / "rm").exists()) == (False, True)


def test_a_container_whose_files_cannot_be_saved_is_kept(home):
    done = release_with_files(home, ["ray_results/run"])
    assert (done.returncode, "is kept" in done.stderr, (home / "rm").exists()) == (125, True, False)


def test_a_long_copy_outlives_the_commands_time_limit(home):
    write_files(home / f"layer{home}", "new", "ray_results/ckpt")
    await_end = "while grep -qs ') [^Z]' /proc/$(cat ~/limit)/stat; do sleep 0.02; done"
    make_program(home / "bin/cp", f'#!/bin/sh\nkill -HUP $(cat ~/limit)\n{await_end}\nexec /bin/cp "$@"\n')
    limit = ["sh", "-c", 'echo $$ >~/limit && exec timeout 20 "$@"', "sh"]
    environ = {"STATE": "false a b", "CHANGES": f"A {home}/ray_results"}
    assert run(home, [*limit, *build_container_command(make_spec(home), "release")], **environ).returncode
    wait_for((home / "rm").exists)
    assert (home / ".sage/container-home/ray_results/ckpt").exists()


def test_root_keeps_results_and_models_without_hiding_the_images_files(home):
    make_program(home / "bin/id", '#!/bin/sh\n[ "$1" = -un ] && echo root || echo 0\n')
    write_files(home / ".sage/container-home", "saved", "notes/a", ".local/hidden")
    shipped = f"p {home}/.local\np {home}/.cache\np {home}/.cache/pip"
    run(home, build_container_command(make_spec(home), "try"), CONTENTS=shipped)
    mounted = {
        line.rpartition(f":{home}")[2] for line in (home / "run").read_text().split() if "container-home" in line
    }
    assert mounted == {"/notes", "/ray_results", "/.cache/huggingface", "/.cache/torch"}


def test_the_images_of_the_last_three_environments_keep_a_tag(home):
    spec = make_spec(home)
    for name in "abacd":
        run(home, build_container_command(spec | {"container": spec["container"] | {"environment": name}}, "start"))
    assert [line.rpartition(":")[2] for line in (home / "rmi").read_text().split()] == ["rmi", "b"]


def test_a_login_shell_keeps_the_images_path(monkeypatch):
    monkeypatch.setenv("SAGE_CLUSTER_USER", "ann")
    monkeypatch.setenv("PATH", "/opt/my venv/bin:/usr/bin:/bin")
    assert "/opt/my venv/bin" in login_environ.__wrapped__(("true",))["PATH"].split(":")


def test_the_hosts_logind_is_a_warning_in_the_container(monkeypatch):
    monkeypatch.setenv("SAGE_CLUSTER_REMOVE_IPC", "ann")
    assert "enable-linger ann" in get_logout_cleanup_warnings()[0]


def test_a_stop_needs_no_gpu_driver(home):
    make_program(home / "bin/python3", "#!/bin/sh\nexit 1\n")
    run(home, build_function_prefix(make_spec(home, {"name": "ray:1", "run_options": ["--gpus 2"]}), stop))
    assert {"--rm", "--gpus"} & {*(home / "run").read_text().split()} == {"--rm"}


@pytest.mark.parametrize("has_own_home", [False, True])
def test_the_writable_home_does_not_hide_the_images_own(home, has_own_home):
    environ = {"IMAGE_PATH": f"{home}/conda/bin" * has_own_home, "CONTENTS": f"p {home}/conda"}
    run(home, build_container_command(make_spec(home), "try"), **environ)
    assert (f"container-home:{home}\n" in (home / "run").read_text()) != has_own_home


@pytest.mark.parametrize(
    ("action", "state", "busy", "is_removed"),
    [
        ("release", "true {} x", "", True),
        ("release", "true {} x", "0", False),
        ("release", "", "", False),
        ("start", "", "", False),
        ("start", "false {} x", "", True),
        ("start", "true {} other-settings", "", True),
        ("start", "true {} other-settings", "0", False),
        ("start", "true other-image x", "0", True),
    ],
)
def test_only_our_idle_or_outdated_container_is_removed(home, action, state, busy, is_removed):
    spec = make_spec(home)
    state = state.format(spec["container"]["environment"])
    assert run(home, build_container_command(spec, action), STATE=state, BUSY=busy).returncode == 0
    assert (home / "rm").exists() == is_removed


@pytest.mark.parametrize(
    ("engine", "action", "changes", "message"),
    [
        ("docker", "find", {}, "rootless Docker"),
        ("podman", "find", {}, "enable-linger ann"),
        ("docker", "try", {"log_dir": "logs"}, "absolute path"),
        ("docker", "try", {"needs_mark": True}, "only the cluster's record names"),
    ],
)
def test_an_unsuitable_node_runs_no_container(home, engine, action, changes, message):
    make_program(home / "bin/loginctl", "#!/bin/sh\necho Linger=no\n")
    spec = make_spec(home, {"name": "ray:1", "engine": engine}) | changes
    done = run(home, build_container_command(spec, action), INFO="[name=rootless]")
    assert message in str(make_container_error("head", spec["container"], done.stderr))
    assert not (home / "run").exists()


def test_the_watch_reports_a_missing_container_and_creates_none(home):
    make_program(home / "bin/sleep", "#!/bin/sh\nexit 1\n")
    done = run(home, build_container_command(make_spec(home), "watch"))
    assert parse_answer_as_type(WatchMessage, done.stdout, "head")["heartbeat"]["running"] == []
    assert not (home / "run").exists()


@pytest.mark.parametrize("exists", [False, True])
def test_the_default_temp_dir_is_mounted_from_below_a_private_directory(home, exists):
    make_program(home / "bin/id", f'#!/bin/sh\n[ "$1" = -un ] && echo ann || echo {home.stat().st_uid}\n')
    if exists:
        (home / "t ann/job_files").mkdir(parents=True)
    for _ in range(2):
        done = run(home, build_container_command(make_spec(home) | {"private_dirs": ["temp_dir"]}, "start"))
        assert done.returncode == 0, done.stderr
    assert f"{home}/t ann.private/ray:{home}/t ann" in (home / "run").read_text().splitlines()
    assert (home / "t ann").resolve() == home / "t ann.private/ray"
    assert (home / "t ann.private").stat().st_mode & 0o777 == 0o700
    assert (home / "t ann/job_files").is_dir() == exists
