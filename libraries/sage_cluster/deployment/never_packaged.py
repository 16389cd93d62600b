# ruff: noqa: SIM905 - lists of words read best as text
"""Detects files that must not be packaged: secrets, caches and data. Secrets are detected by name and by content."""

from __future__ import annotations

import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from functools import cache
from itertools import product
from pathlib import Path

from pathspec import GitIgnoreSpec

SECRET_DIR_PATTERNS = """
    .env/ .aws/ .azure/ .gcloud/ **/.config/gcloud/ .ssh/ .kube/ .docker/ .gnupg/ .password-store/ .terraform/ .vault/
    .chef/ .fly/ .huggingface/ .kaggle/ .ngrok2/ .oci/ .rclone/ .snowsql/ .secrets/ .credentials/ *.agilekeychain/
    .*.private/ **/.config/gh/
""".split()
CACHE_DIR_PATTERNS = """
    .git/ .hg/ .svn/ .bzr/
    __pycache__/ .venv/ venv/ node_modules/ *.egg-info/ .eggs/ .tox/ .nox/ .cache/ .*_cache/
    .idea/ .vscode/ .sage/ .ray/ .vagrant/ lost+found/
""".split()
OUTPUT_DIRECTORIES = ("build/", "dist/", "results/", "logs/")
"""Top-level directories that usually hold a program's output, but may be the input of another."""
DENYLISTED_DIR_PATTERNS = [*SECRET_DIR_PATTERNS, *CACHE_DIR_PATTERNS, *(f"/{name}" for name in OUTPUT_DIRECTORIES)]
AMBIGUOUS_FILE_PATTERNS = """
    *.key.* *.der *.asc *.gpg *.pgp *.jwks *.truststore identity shadow *_rsa *_dsa *_ecdsa *_ed25519
    privkey* *private[-_]key* *privatekey* *service[-_]account*.json *serviceaccount*.json
    cookies.txt *.har *.pcap *.pcapng *.token
""".split()
"""Names that both secrets and ordinary data have. For example, an .asc file is a key or a map's grid."""
DENYLISTED_FILE_PATTERNS = """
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
    !.env.example !.env.sample !.env.template !.env.dist !.env.defaults
    *.pyc *.pyo .coverage* .ds_store *.swp
""".split()
DATA_FILE_PATTERNS = "*.log *.sqlite* *.db *.parquet *.h5 *.ckpt *.safetensors".split()
DATA_DIRECTORIES = ("data/", "datasets/")
"""Directories of data files. They are omitted from a deployment, but included in a job's working directory."""
SECRET_FILE_NAME_WORDS = "credential credentials secret secrets password passwords passwd apikey apikeys".split()
SECRET_FILE_NAME_WORDS += (
    "api_key api_keys api-key api-keys access_key access_keys access-key access-keys accesskeys auth_token".split()
)
EXACT_SECRET_FILE_STEMS = "token tokens auth oauth oauth_token access_token refresh_token service_account keys".split()
"""File stems that indicate a secret only if they match exactly. For example, tokenizer.json is not a secret."""
SECRET_FILE_STEM_ENDINGS = "token pat pass pwd creds api_tokens access_tokens auth_tokens secret_key secretkey".split()
SECRET_FILE_STEM_ENDINGS += (
    "apitoken authtoken accesstoken accesskey license_key signing_key encryption_key master_key".split()
)
"""Words that indicate a secret at the end of a file stem.

For example, hf_token.txt matches, but token_ids.json and added_tokens.json do not.
"""
DEPLOYMENT_STAGE_NAMES = (
    "prod production live stage staging dev development test testing qa uat ci local private secret".split()
)
"""Deployment stage names that identify secret files such as env.prod and prod-env.

Requiring a stage name avoids matching conda files such as env.yaml.
"""
CONFIG_SUFFIXES = (
    ".json .yaml .yml .ini .toml .txt .cfg .conf .config .env .xml .properties .csv .enc .bak .old .sh".split()
)
SOURCE_FILE_EXEMPTION_PATTERNS = "!*.py !*.pyi !*.pyx !*.pxd !*.c !*.h !*.cpp !*.rs !*.go !*.js !*.ts".split()
"""Patterns that exempt source files from the name check, because a module such as credentials.py is not a secret.

The content of source files is still checked.
"""

_ENV_FILE_SUFFIXES = ["", ".local", ".txt", ".sh", ".bak"]
_ALL_DENYLISTED_FILE_PATTERNS = [
    *AMBIGUOUS_FILE_PATTERNS,
    *DENYLISTED_FILE_PATTERNS,
    *(
        f"{keyword}{suffix}"
        for keyword, suffix in product(SECRET_FILE_NAME_WORDS + EXACT_SECRET_FILE_STEMS, CONFIG_SUFFIXES)
    ),
    *(f"*[-_.]{keyword}{suffix}" for keyword, suffix in product(SECRET_FILE_NAME_WORDS, ["", *CONFIG_SUFFIXES])),
    *(f"{keyword}[-_.]*{suffix}" for keyword, suffix in product(SECRET_FILE_NAME_WORDS, CONFIG_SUFFIXES)),
    *(
        f"{prefix}{keyword}{suffix}"
        for prefix, keyword, suffix in product(["", "*[-_.]"], SECRET_FILE_STEM_ENDINGS, ["", *CONFIG_SUFFIXES])
    ),
    *(
        f"{prefix}env[-_.]{stage}{env_suffix}"
        for prefix, stage, env_suffix in product(["", "*[-_.]"], DEPLOYMENT_STAGE_NAMES, _ENV_FILE_SUFFIXES)
    ),
    *(f"{stage}[-_.]env{env_suffix}" for stage, env_suffix in product(DEPLOYMENT_STAGE_NAMES, _ENV_FILE_SUFFIXES)),
    *(
        f"{prefix}{keyword}.{stage}"
        for prefix, keyword, stage in product(
            ["", "*[-_.]"], [*SECRET_FILE_NAME_WORDS, "token"], DEPLOYMENT_STAGE_NAMES
        )
    ),
    *(f"*token[-_.]{stage}{suffix}" for stage, suffix in product(DEPLOYMENT_STAGE_NAMES, ["", ".txt", ".json"])),
    *"env.bak env.old env.backup dotenv *.dotenv .flaskenv *.env.bak *.env.old".split(),
    *SECRET_FILE_NAME_WORDS,
    *SOURCE_FILE_EXEMPTION_PATTERNS,
]

_PEM_HEADER_REGEX = rb"-----BEGIN (?:[A-Z0-9]+ )*PRIVATE KEY(?: BLOCK)?-----"
_PRIVATE_KEY_PATTERN = re.compile(
    # Key data must follow, because source code that reads keys contains the header line alone.
    rb"%b(?:[\s\"'+,|>]|\\[nr]|[\w-]+: [^\n]*\n)*[A-Za-z0-9+/=]{24}" % _PEM_HEADER_REGEX
    + rb"|PuTTY-User-Key-File-\d: |AGE-SECRET-KEY-1[0-9A-Z]{20}"
)
_PEM_HEADER_PATTERN = re.compile(_PEM_HEADER_REGEX)
_PRIVATE_KEY_MARKERS = (b"PRIVATE KEY", b"PuTTY-User-Key-File-", b"AGE-SECRET-KEY-")
_ACCESS_TOKEN_PATTERN = re.compile(
    rb"(?<![\w+/-])(?:gh[pousr]_[A-Za-z0-9]{36}|github_pat_\w{60}|glpat-[\w-]{20}|hf_[A-Za-z0-9]{34}"
    rb"|xox[abprs]-[0-9]+-[\w-]{20}|sk-(?:ant|proj)-[\w-]{40}|sk-[A-Za-z0-9]{32}|sk_live_[A-Za-z0-9]{24}"
    rb"|pypi-AgE[\w-]{50}|AKIA(?![A-Z0-9]*EXAMPLE)[A-Z0-9]{16}\b)"
)
"""Matches the access tokens of GitHub, GitLab, Hugging Face, Slack, model APIs, Stripe, PyPI and AWS."""
_SOURCE_AND_DOC_SUFFIXES = (
    *(pattern.removeprefix("!*") for pattern in SOURCE_FILE_EXEMPTION_PATTERNS),
    ".md",
    ".rst",
    "pyproject.toml",
)
_TOKEN_SCAN_MAX_FILE_BYTES = 1 << 16
_MIN_DISTINCT_CHARS_IN_TOKEN = 12
"""Minimum number of distinct characters in a token. A placeholder such as hf_xxxx... has fewer."""
_CHUNK_BYTES = 1 << 20
_CHUNK_OVERLAP_BYTES = 1 << 10


@cache
def _compile_denylist(for_directories: bool) -> GitIgnoreSpec:
    """Compile the exclusion patterns for directories or for files.

    The two sets differ: a file named app_secrets is excluded, but a directory of that name may be a Python package.
    """
    # Compiled on first use, because compiling at import took a quarter of the import time.
    return GitIgnoreSpec.from_lines(DENYLISTED_DIR_PATTERNS if for_directories else _ALL_DENYLISTED_FILE_PATTERNS)


def is_secret_or_cache_path(path: str) -> bool:
    """Return whether a relative path looks like a secret or a cache. Matching is case-insensitive.

    A directory's path must end with "/".
    """
    path = path.replace("\n", " ")  # pathspec finds no name below a directory with a line break
    return _compile_denylist(path.endswith("/")).match_file(path.lower())


@cache
def _compile_unambiguous_secrets() -> tuple[GitIgnoreSpec, GitIgnoreSpec]:
    file_patterns = [*DENYLISTED_FILE_PATTERNS, *SOURCE_FILE_EXEMPTION_PATTERNS]
    return GitIgnoreSpec.from_lines(file_patterns), GitIgnoreSpec.from_lines(SECRET_DIR_PATTERNS)


def has_unambiguous_name(file_name: str) -> bool:
    """Return whether only a secret or a cache has such a file name, as with .env but not with first_pass.csv."""
    return _compile_unambiguous_secrets()[0].match_file(file_name.lower())


def is_in_secret_directory(path: Path) -> bool:
    """Return whether a path is a directory of secrets, such as .ssh, or lies in one."""
    return _compile_unambiguous_secrets()[1].match_file(f"{path.as_posix().lower()}/")


def is_data_path(path: str) -> bool:
    """Return whether a relative path looks like a data file or directory. A directory's path must end with "/"."""
    name = path.lower().rpartition("/")[2]
    is_data_file = not name.endswith(_SOURCE_AND_DOC_SUFFIXES) and any(
        fnmatchcase(name, pattern) for pattern in DATA_FILE_PATTERNS
    )
    return is_data_file or path.lower() in DATA_DIRECTORIES


def contains_any_token(path: Path, tokens: Sequence[bytes]) -> bool:
    """Return whether a file contains any of the given tokens. Raises OSError."""
    search_window = b""
    with path.open("rb") as file:
        while tokens and (chunk := file.read(_CHUNK_BYTES)):
            search_window = search_window[-max(map(len, tokens)) :] + chunk
            if any(token in search_window for token in tokens):
                return True
    return False


def contains_access_token(path: Path) -> bool:
    """Return whether a file contains an access token for a well-known service, such as GitHub.

    Large files, source code and documentation are not searched. Raises OSError.
    """
    if path.name.lower().endswith(_SOURCE_AND_DOC_SUFFIXES) or path.stat().st_size > _TOKEN_SCAN_MAX_FILE_BYTES:
        return False
    return any(
        len(set(token)) >= _MIN_DISTINCT_CHARS_IN_TOKEN for token in _ACCESS_TOKEN_PATTERN.findall(path.read_bytes())
    )


def contains_private_key(path: Path) -> bool:
    """Return whether a file contains a private key, even one embedded in JSON or source code. Raises OSError."""
    previous_chunk_tail = b""
    with path.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES):
            search_window = previous_chunk_tail + chunk
            if not previous_chunk_tail and _PEM_HEADER_PATTERN.match(search_window):
                return True
            if any(marker in search_window for marker in _PRIVATE_KEY_MARKERS) and _PRIVATE_KEY_PATTERN.search(
                search_window
            ):
                return True
            previous_chunk_tail = chunk[-_CHUNK_OVERLAP_BYTES:]
    return False
