"""One rule decides what is refused as a literal, and what is hidden in results and printed commands."""

import string

import pytest

from sage_apps.spec.secrets import refuse_literal_secrets
from sage_cli.secrets import Secrecy, judge_secrecy
from sage_cluster.config.shell.redaction import redact_secrets
from sage_cluster.deployment.job_secrets import refuse_exposed_secrets
from sage_cluster.errors import ConfigError
from sage_results.recording.invocation import mask_secret

CERTAIN = {
    "DB_PASS": "First7Value",
    "MYSQL_PWD": "123456",
    "PGPASSWORD": "3.14159265",
    "apiKey": "plainword",
    "WANDB_KEY": "0a1b2c3d" * 5,
    "OPENAI_KEY": "sk-" + "a1B2" * 6,
    "AWS_SECRET_ACCESS_KEY": "/K7MDENG/bPxRfiCY",
    "DATABASE": "Server=db;User=me;Password=Second7Value",
    "STORAGE": "AccountName=me;AccountKey=c2VjcmV0IGtleQ==",
    "DATABASE_URL": "postgres://me:Third7Value@db/shop",
    "ANYTHING": "hf_" + string.ascii_letters[:34],
}
POSSIBLE = {"DB_PASSWORD": "abc", "LABEL_KEY": "answer_v2", "SSH_PRIVATE_KEY": "/home/me/id", "DB_PASS_2": "hunter"}
ORDINARY = {
    "IMAGE_TOKEN": "<image>",
    "COST_PER_TOKEN": "0.00002",
    "MAX_TOKENS": "4096",
    "EOS_TOKEN": "endoftext",
    "MIN_PASS_RATE": "0.9375",
    "PRIMARY_KEY": "customer_id",
    "CACHE_KEY": "0a1b2c3d" * 2,
    "USE_TOKEN": "disabled",
    "RAY_AUTH_MODE": "token",
    "TOKENIZER": "bert-base",
    "AUTHOR": "somebody",
}
SETTINGS = CERTAIN | POSSIBLE | ORDINARY


@pytest.mark.parametrize("name", SETTINGS)
def test_jobs_and_applications_refuse_the_same_literals(name):
    variables = {name: SETTINGS[name]}
    work = {"serve": None, "jobs": {"a": {"entrypoint": "true", "runtime_env": {"env_vars": variables}}}}
    if name not in CERTAIN:
        refuse_literal_secrets(variables)
        refuse_exposed_secrets(work, "file")
        return
    with pytest.raises(ValueError, match=name):
        refuse_literal_secrets(variables)
    with pytest.raises(ConfigError, match=name) as refusal:
        refuse_exposed_secrets(work, "file")
    assert SETTINGS[name] not in str(refusal.value)


@pytest.mark.parametrize("name", SETTINGS)
@pytest.mark.parametrize("show", ["{}:{}".format, "ENVIRONMENT:A=1,{}={}".format])
def test_results_hide_whatever_may_be_secret(name, show):
    text = show(name, SETTINGS[name])
    assert (mask_secret(text) == text) == (name in ORDINARY)


def test_a_printed_command_hides_by_the_same_names():
    assert redact_secrets("AUTHOR=me DB_PASS=a WANDB_KEY=b run") == "AUTHOR=me DB_PASS=*** WANDB_KEY=*** run"


@pytest.mark.parametrize("value", ["{{env.KEY}}", "${KEY}", "postgres://me:{{env.KEY}}@db"])
def test_a_reference_is_no_literal(value):
    assert judge_secrecy("API_KEY", value) is Secrecy.POSSIBLE
