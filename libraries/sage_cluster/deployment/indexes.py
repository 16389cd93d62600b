"""Gives uv and pip the same package indexes, passwords and certificates."""

from __future__ import annotations

import ast
import os
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import takewhile
from operator import eq
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from sage_cluster.deployment.tools import PIP_COMMAND, run_tool

UV_ENV_VAR_BY_PIP_SETTING = {
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "proxy": "ALL_PROXY",
    "trusted-host": "UV_INSECURE_HOST",
    "constraint": "UV_CONSTRAINT",
}
"""Maps pip settings to the equivalent environment variables for uv."""
LIST_SETTINGS = ("extra-index-url", "find-links", "only-binary", "no-binary", "trusted-host")
NETWORK_SETTINGS = ("index-url", "extra-index-url", "find-links", "no-index", "trusted-host", "cert", "proxy")
_LOGIN_PATTERN = re.compile(r"(https?://)([^/\s]+@)([^/\s\"']+)([^\s\"']*)")


@dataclass(frozen=True)
class IndexSettings:
    """pip's settings, by the names of its options. ``has_wheels_dir`` says that deploy.wheels replaces all indexes."""

    values: Mapping[str, str] = field(repr=False)
    has_wheels_dir: bool = False

    @classmethod
    def read(cls, wheels_dir: Path | None) -> IndexSettings:
        """Return what `pip install` would use. ``wheels_dir`` replaces all indexes. Raises DeploymentError."""
        argv = [*PIP_COMMAND, "config", "list"]
        output = run_tool(argv, {"PIP_QUIET": "0"}, "read pip's settings", "see 'pip config debug'").stdout
        values = {
            key: ast.literal_eval(value)
            for section in ("global", "download", "install", ":env:")
            for key, value in re.findall(rf"^{section}\.([\w-]+)=(.*)$", output, re.MULTILINE)
        }
        # The path is a URL, because pip splits the value at spaces.
        values |= {"no-index": "1", "find-links": wheels_dir.absolute().as_uri()} if wheels_dir else {}
        return cls(values, has_wheels_dir=bool(wheels_dir))

    def is_enabled(self, key: str) -> bool:
        return self.values.get(key, "").lower() in {"1", "true", "yes", "on"}

    @property
    def index_urls(self) -> list[str]:
        """The indexes in the order in which uv asks them: the default one comes last."""
        return [*self.extra_index_urls, self.values.get("index-url") or _query_default_index_url()]

    @property
    def extra_index_urls(self) -> list[str]:
        return self.values.get("extra-index-url", "").split()

    def covers_index(self, url: str) -> bool:
        """Return whether a requirements file reaches an index without naming it. pip's index stands in for PyPI."""
        variables = () if "index-url" in self.values else ("UV_DEFAULT_INDEX", "UV_INDEX_URL")
        known_urls = [*self.index_urls, _query_default_index_url(), *self.values.get("find-links", "").split()]
        known_urls += filter(None, map(os.environ.get, variables))
        return _normalize_index_url(url) in map(_normalize_index_url, known_urls)

    def with_index_urls(self, urls: Sequence[str]) -> IndexSettings:
        return replace(self, values={**self.values, "extra-index-url": " ".join(urls[:-1]), "index-url": urls[-1]})

    def with_options(self, options: Iterable[str]) -> IndexSettings:
        """Return these settings with the option lines of a requirements file."""
        values = dict(self.values)
        for line in options:
            for name, value in re.findall(r"(?:^|\s)(-i|--[\w-]+)[ =]*(?!--)['\"]?([^\s'\"]*)", line):
                key = "index-url" if name == "-i" else name.removeprefix("--")
                values[key] = f"{values.get(key, '')} {value}".strip() if key in LIST_SETTINGS else value or "1"
        return replace(self, values=values)

    def format_for_uv(self) -> list[str]:
        """Return the settings as lines of a requirements file. uv fails on a missing directory, which pip ignores."""
        is_offline = self.is_enabled("no-index")
        return ["--no-index"] * is_offline + [
            f"--{key} {value}"
            for key in ("index-url", "extra-index-url") * (not is_offline) + ("find-links", "only-binary", "no-binary")
            for value in re.findall(r"[^\s,]+" if key.endswith("binary") else r"\S+", self.values.get(key, ""))
            if key.endswith("binary")
            or urlsplit(value).scheme not in {"", "file"}
            or Path("/", unquote(urlsplit(value).path)).exists()
        ]

    def build_uv_environ(self) -> dict[str, str | None]:
        variables: dict[str, str | None] = {
            variable: " ".join(self.values[key].split())
            for key, variable in UV_ENV_VAR_BY_PIP_SETTING.items()
            if self.values.get(key)
        }
        if ca_bundle := os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE"):
            variables.setdefault("SSL_CERT_FILE", ca_bundle)
        if self.values.get("keyring-provider") in {"import", "subprocess"}:
            variables["UV_KEYRING_PROVIDER"] = "subprocess"
        return variables

    def build_pip_environ(self) -> dict[str, str | None]:
        """Return variables that give these settings to every pip command, and to the builds that it starts."""
        keys = (*NETWORK_SETTINGS, "client-cert", "keyring-provider")
        return {f"PIP_{key.upper().replace('-', '_')}": self.values[key] for key in keys if self.values.get(key)}


def _normalize_index_url(url: str) -> str:
    return unquote(re.sub(r"://[^/]*@", "://", url)).removeprefix("file://").rstrip("/")


@cache
def _query_default_index_url() -> str:
    """Ask pip for its built-in index, which has to be named when other indexes come after it."""
    argv = [sys.executable, "-P", "-c", "from pip._internal.models.index import PyPI; print(PyPI.simple_url)"]
    return run_tool(argv, {}, "find pip's default index", "set index-url in pip's settings").stdout.strip()


def list_named_indexes(options: Iterable[str]) -> list[str]:
    """Return the URLs of the indexes that a requirements file's option lines name."""
    values = IndexSettings({}).with_options(options).values
    return f"{values.get('extra-index-url', '')} {values.get('index-url', '')}".split()


def add_login_from_environ(url: str, variable_prefix: str) -> str:
    """Return an index's URL with the login in the variables PREFIX_USERNAME and PREFIX_PASSWORD, if either is set."""
    prefix = re.sub(r"\W", "_", variable_prefix).upper()
    login = ":".join(quote(os.environ.get(f"{prefix}_{part}", ""), safe="") for part in ("USERNAME", "PASSWORD"))
    return url if login == ":" else re.sub(r"://([^/]*@)?", f"://{login}@", url, count=1)


def add_known_login(url: str, text: str) -> str:
    """Return a URL with the login of the most similar URL on the same host in ``text``. Lock files have no logins."""
    logins = [
        (sum(1 for _ in takewhile(bool, map(eq, path.split("/"), urlsplit(url).path.split("/")))), login)
        for scheme, login, host, path in _LOGIN_PATTERN.findall(text)
        if url.removeprefix("git+").startswith(f"{scheme}{host}/")
    ]
    return url.replace("://", f"://{max(logins)[1]}", 1) if logins else url
