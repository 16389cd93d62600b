"""An application gets its secrets, and neither results nor nodes keep them."""

from __future__ import annotations

import gzip
import json
import os
import subprocess
import sys
from types import SimpleNamespace
from unittest.mock import MagicMock
from urllib.parse import quote_plus

import pytest
from robot.api import logger

from sage_apps.jobs.masking import WITHHELD_FILE_CONTENT, mask_content, mask_file
from sage_apps.jobs.result_files import ResultContent
from sage_apps.on_node.sage_runtime_env import without_packages
from sage_apps.spec.secrets import Secrets, check_environment
from sage_apps.spec.sources import parse_env_assignments
from sage_apps.staging.node_secrets import SecretEraser, render_secrets_script
from sage_harness import redaction
from sage_harness.observers.evidence import collect
from sage_lab.errors import NodeStateError

KEY = "made-up-7351"
AWKWARD_KEY = 'it\'s "$HOME" `é` \\ {{env.X}}\nthe second line\n'


@pytest.fixture
def load(monkeypatch):
    monkeypatch.setattr(redaction, "_secrets", set())

    def load_secret(value=KEY):
        monkeypatch.setenv("SHOP_KEY", value)
        return Secrets.load({"API_KEY": "{{env.SHOP_KEY}}"})

    return load_secret


@pytest.fixture
def warnings(monkeypatch):
    messages = []
    monkeypatch.setattr(logger, "warn", messages.append)
    return messages


@pytest.mark.parametrize(("value", "reason"), [("", "unset"), ("7351", "fewer than 6"), ("7351\udcff-up", "UTF-8")])
def test_an_unusable_secret_is_named_without_its_value(load, value, reason):
    with pytest.raises(ValueError, match=f"SHOP_KEY.*{reason}") as error:
        load(value)
    assert "7351" not in str(error.value)


def test_a_variable_that_the_lab_reads_cannot_be_secret():
    with pytest.raises(ValueError, match=r"PYTHONPATH.*cannot be a secret"):
        parse_env_assignments("PYTHONPATH={{env.PYTHONPATH}}")


@pytest.mark.parametrize("text", ["API_KEY=7351ab", "hf_token=7351ab", "PGPASSWORD=7351ab", "DB=pg://a:7351ab@b"])
def test_a_literal_secret_is_refused_without_its_value(text):
    with pytest.raises(ValueError, match=rf"write {text.partition('=')[0]}=..env") as error:
        check_environment(parse_env_assignments(text))
    assert "7351" not in str(error.value)


@pytest.mark.parametrize("text", ["A={{env.B}", "A={{ENV:B}}"])
def test_a_mistyped_placeholder_gets_a_warning(warnings, text):
    check_environment(parse_env_assignments(text))
    (warning,) = warnings
    assert f"{text.partition('=')[0]}={{{{env." in warning


def test_ordinary_variables_get_no_warning(warnings):
    text = "API_KEY={{env.A}} DB=pg://a:{{env.B}}@c MAX_TOKENS=50 SORT_KEY=id TOKEN= USE_TOKEN=1 T={{environment}}"
    text += " EOS_TOKEN=endoftext DB_PASSWORD=test HF_TOKEN=$OTHER_NAME"
    check_environment(parse_env_assignments(text))
    assert not warnings


@pytest.mark.parametrize(
    "show", [str, repr, json.dumps, quote_plus, lambda key: str(key.encode()), lambda key: key.replace("\n", "\n(f) ")]
)
def test_a_printed_secret_is_masked(load, show):
    for mask in (load(AWKWARD_KEY).mask, redaction.redact):
        assert not any(word in mask(show(AWKWARD_KEY)) for word in ("HOME", "second"))


def test_the_password_of_a_secret_url_is_masked_alone(load):
    assert load("pg://ann:made%20up@db/shop").mask("ann, made up") == "ann, [secret]"


def test_the_script_delivers_the_exact_value_unless_a_task_has_its_own(load, tmp_path):
    value = load(AWKWARD_KEY).fill("{{other}} {{ env.SHOP_KEY }}")
    (script := tmp_path / "secrets.sh").write_text(render_secrets_script({"A": value, "B": value}))
    environ = {**os.environ, "A": redaction.REDACTION_MARKER, "B": "own"}
    output = subprocess.check_output(["bash", script, "printenv", "A", "B"], env=environ, text=True)
    assert output == "{{other}} " + AWKWARD_KEY + "\nown\n"


def test_a_driver_that_passes_a_secret_on_gives_ray_only_the_marker(monkeypatch):
    markers = dict.fromkeys("AB", redaction.REDACTION_MARKER)
    monkeypatch.setenv("RAY_JOB_CONFIG_JSON_ENV_VAR", json.dumps({"runtime_env": {"env_vars": markers}}))
    monkeypatch.setenv("SAGE_SECRETS_SCRIPT", "/secrets.sh")
    monkeypatch.setenv("A", KEY)
    assert without_packages({"env_vars": {"A": KEY, "B": "own"}, "py_executable": "python -O"}) == {
        "env_vars": markers | {"B": "own"},
        "py_executable": "bash /secrets.sh python -O",
    }


def test_result_files_are_saved_without_the_secret(load):
    def save(data):
        return mask_file(data, load(), lambda _: [[f"a row with {KEY}"]])

    assert save(b"\xff," + KEY.encode()) == b"\xff,[secret]"
    assert gzip.decompress(save(gzip.compress(KEY.encode()))) == b"[secret]"
    assert save(b"\0" + KEY.encode()) == save(b"PAR1\0") == WITHHELD_FILE_CONTENT
    assert save(b"\0\xff") == b"\0\xff"


def test_a_shortened_line_does_not_show_the_beginning_of_a_secret(load, tmp_path):
    content = mask_content(ResultContent(["x" * 72 + KEY], "lines", is_ordered=True), load())
    assert "x[secret]'" in content.describe_difference(ResultContent([], "lines", is_ordered=True))
    lab = MagicMock(nodes=[SimpleNamespace(name="head")], config_path=tmp_path / "config.yaml")
    lab.run.return_value = SimpleNamespace(stdout="x" * 292 + KEY + " more\n", stderr="")
    collect(lab, tmp_path, 0, ["processes.txt"])
    assert (tmp_path / "head/processes.txt").read_text() == "x" * 292 + "[secret]\n"


def test_secrets_are_erased_and_a_node_that_is_off_is_named(load, warnings, tmp_path):
    def run(argv, stdin, **_):
        assert KEY not in " ".join(argv)
        return subprocess.run(argv, input=stdin, capture_output=True, text=True, check=False)

    (script := tmp_path / "secrets.sh").write_text(render_secrets_script({"A": KEY}))
    (logs := tmp_path / "session_2/logs").mkdir(parents=True)
    (logs / "empty").touch()
    (logs / "worker.out").write_text(f"{KEY} and {KEY}\n")
    (mounted := tmp_path / "mounted").write_text(KEY)
    (logs / "link").symlink_to(mounted)
    nodes = [
        SimpleNamespace(name="worker-1", python="", run=MagicMock(side_effect=NodeStateError("it is off"))),
        SimpleNamespace(name="head", python=sys.executable, run=run),
    ]
    argv = ["bash", script, "sh", "-c", "echo; read line"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        SecretEraser(SimpleNamespace(name="lab", nodes=nodes), load(), str(script), [f"{tmp_path}/session_*"])()
        assert process.wait(10) == -9
    assert (logs / "worker.out").read_text() == "************ and ************\n"
    assert (script.exists(), mounted.read_text()) == (False, KEY)
    (warning,) = warnings
    assert "may remain on worker-1" in warning
