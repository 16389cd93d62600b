"""What an upload knows about a path from its name: a credential, a cache, a tool's output, or data. Case is ignored."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from fnmatch import translate
from functools import cache
from pathlib import Path

CREDENTIAL_DIRECTORIES = """
    .env .aws .azure .gcloud .ssh .kube .docker .gnupg .password-store .terraform .vault .chef .fly
    .huggingface .kaggle .ngrok2 .oci .rclone .snowsql .secrets .credentials *.agilekeychain .*.private
"""
CREDENTIAL_FILES = """
    .env .env.* .env~ *.env .envrc
    *.pem *.pem.* *.key *.key.bak *.p8 *.p12 *.pfx *.pkcs12 *.pk8 *.ppk *.jks *.jceks *.keystore *.bks
    *.kdb *.kdbx *.psafe3 *.keychain *.keychain-db *.agekey *.jwk *.keytab *.ovpn
    id_rsa* id_dsa* id_ecdsa* id_ed25519* ssh_host_*key* secring.*
    keyfile.json gcp[-_]key*.json credentials credentials.json credentials.ini credentials.toml credentials.y*ml
    secrets.json secrets.ini secrets.toml secrets.y*ml
    *firebase-adminsdk*.json application_default_credentials.json google-services.json client_secret*.json
    .netrc _netrc .pgpass pgpass.conf .my.cnf .mylogin.cnf .pypirc .npmrc .yarnrc .yarnrc.yml .dockercfg .htpasswd
    .dockerconfigjson htpasswd .git-credentials .gitcredentials .s3cfg .boto .passwd-s3fs .databrickscfg .vault-token
    .vault[-_]pass* vault[-_]pass* .ftpconfig .ftppass .remote-sync.json .msmtprc .fetchmailrc .esmtprc .smbcredentials
    .terraformrc terraform.rc *.tfstate *.tfstate.* *.tfvars *.tfvars.json kubeconfig kubeconfig.* *.kubeconfig
    kaggle.json .modal.toml rclone.conf .rclone.conf .rhosts .shosts gshadow master.passwd
    wp-config.php localsettings.php .*_history cookies.sqlite
    *.secret *.secrets *.cred *.creds *.credentials *.password .secret .token .password
"""
CACHE_DIRECTORIES = """
    .git .hg .svn .bzr __pycache__ .venv venv node_modules *.egg-info .eggs .tox .nox .cache .*_cache .idea .vscode
    .sage .ray .vagrant lost+found
"""
CACHE_FILES = "*.pyc *.pyo .coverage* .ds_store *.swp"
DATA_FILES = "*.sqlite* *.db *.parquet *.h5 *.ckpt *.safetensors"
_HARMLESS_FILES = """
    *.py *.pyi *.pyx *.pxd *.c *.h *.cpp *.rs *.go *.js *.ts .env.example .env.sample .env.template .env.dist
    .env.defaults
"""
"""A module such as credentials.py is no secret. Its content is still searched."""
_DOUBTFUL_FILES = """
    *.key.* *.der *.asc *.gpg *.pgp *.jwks *.truststore identity shadow *_rsa *_dsa *_ecdsa *_ed25519 privkey*
    *private[-_]key* *privatekey* *service[-_]account*.json *serviceaccount*.json cookies.txt *.har *.pcap *.pcapng
    *.token env.bak env.old env.backup dotenv *.dotenv .flaskenv *.env.bak *.env.old
"""
"""Names that both secrets and ordinary data have. For example, an .asc file is a key or a map's grid."""
_WORD = "(credentials?|secrets?|passwords?|passwd|(api|access)[-_]?keys?|auth_token)"
_LAST_WORD = "(token|pat|pass|pwd|creds|(api|access|auth)_?tokens?|(secret|license|signing|encryption|master)_?key)"
_STAGE = "(prod|production|live|stage|staging|dev|development|test|testing|qa|uat|ci|local|private|secret)"
_SUFFIX = r"\.(json|ya?ml|ini|toml|txt|cfg|conf|config|env|xml|properties|csv|enc|bak|old|sh)"
_DOUBTFUL_NAME = rf"""(?sx)
      (.*[-_.])? ({_WORD}|{_LAST_WORD}) ({_SUFFIX})?
    | ({_WORD}[-_.].*|tokens|o?auth|service_account|keys) {_SUFFIX}
    | ((.*[-_.])?env[-_.]{_STAGE}|{_STAGE}[-_.]env) (\.(local|txt|sh|bak))?
    | (.*[-_.])? {_WORD}\.{_STAGE}
    | .*token[-_.]{_STAGE} (\.(txt|json))?
"""
"""Matches hf_token.txt and env.prod, but not token_ids.json, added_tokens.json or conda's env.yaml."""
_SETUPTOOLS_OUTPUT = "bdist.* lib lib.* temp.* scripts-*"
_TEST_OUTPUT = "try explore compare bisect vary negative-control evidence failed-up"
_ROBOT_OUTPUT = """
    output.xml output.xml.partial log.html report.html run.html run.json recordings.json history.jsonl last-green.json
    search.json explored.jsonl found.robot robot.txt trends.db trends.html link-to-config.yaml .earlier attempt-[0-9]*
    pabot_results baselines evidence failed-up commands configurations operations jobs work wheels wheels-of-work
    projects
"""
"""The entries that a run of suites writes into its output directory."""


@cache
def _compile(patterns: str) -> re.Pattern[str]:
    return re.compile("|".join(map(translate, patterns.split())))


def _matches(patterns: str, name: str) -> bool:
    return bool(_compile(patterns).match(name.lower()))


def is_credential(path: str) -> bool:
    """Return whether only a credential has such a name, as with .env. A directory's path ends with "/"."""
    parent, name = f"/{path}".rstrip("/").split("/")[-2:]
    if path.endswith("/"):
        return _matches(CREDENTIAL_DIRECTORIES, name) or f"{parent}/{name}".lower() in {".config/gh", ".config/gcloud"}
    return _matches(CREDENTIAL_FILES, name) and not _matches(_HARMLESS_FILES, name)


def is_cache(path: Path, *, is_directory: bool) -> bool:
    """Return whether a path is a cache or a Python environment."""
    if not is_directory:
        return _matches(CACHE_FILES, path.name)
    is_environment = any(os.path.lexists(path / marker) for marker in ("pyvenv.cfg", "conda-meta"))
    return is_environment or _matches(CACHE_DIRECTORIES, path.name)


def is_named_like_secret(path: str) -> bool:
    """Return whether the name of a file, or of a directory above it, suggests a secret, as first_pass.csv does."""
    names = path.lower().split("/")
    if _matches(_HARMLESS_FILES, names[-1]) or (names[-3:-1] == [".github", "workflows"] and path.endswith("ml")):
        return False
    return any(
        _matches(_DOUBTFUL_FILES + CREDENTIAL_FILES, name) or re.fullmatch(_DOUBTFUL_NAME, name) for name in names
    )


def is_data(name: str) -> bool:
    """Return whether a file is a database or a checkpoint."""
    return _matches(DATA_FILES, name) and not _matches(f"{_HARMLESS_FILES} *.md *.rst", name)


def is_tool_output(root: Path, path: str) -> bool:
    """Return whether setuptools wrote a path in build/ or a test run in results/, or it is a debug log in wandb/.

    A test writes into results/ before it uploads its working directory, which must not change because of that.
    """
    match path.rstrip("/").split("/"):
        case [*parents, name] if "wandb" in parents:  # some are links into its cache
            return _matches("debug*.log", name)
        case ["build", name]:
            return _matches(_SETUPTOOLS_OUTPUT, name) and any(root.glob("build/bdist.*"))
        case ["results", name]:
            return _matches(_TEST_OUTPUT, name) or _is_robot_output(root / "results", name)
        case ["results", run, name]:
            return _is_robot_output(root / "results" / run, name)
    return False


def _is_robot_output(directory: Path, name: str) -> bool:
    if not _matches(_ROBOT_OUTPUT, name):
        return False
    if any(os.path.lexists(directory / marker) for marker in ("pabot_results", ".earlier", "output.xml.partial")):
        return True
    with suppress(OSError), (directory / "output.xml").open("rb") as file:
        beginning = file.read(200)
        return not beginning or b"<robot " in beginning  # it is empty until a running Robot flushes it
    return False
