"""Chooses wheels for a node's platform with uv. pip would evaluate environment markers for the controller."""

from __future__ import annotations

import os
import re
import sys
import tempfile
import zipfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from urllib.parse import unquote, urlsplit

from packaging.requirements import Requirement
from packaging.version import VERSION_PATTERN

from sage_cluster.deployment.platform import NodePlatform, normalize_name
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.tools import pip_settings, run_tool
from sage_cluster.errors import DeploymentError

FIX = (
    "put the missing wheels into a directory and name it in deploy.wheels, "
    "or correct the project or its requirements (a constraint is what the node has installed, "
    "unless deploy.replaceable names it); one with a version from git is deployed as a wheel (--project FILE.whl)"
)
COMPILE = (
    *(sys.executable, "-m", "uv", "pip", "compile", "--python", sys.executable, "--no-config", "--color=never"),
    *("--only-binary=:all:", "--generate-hashes", "--no-header", "--no-annotate", "--no-cache"),
    "--index-strategy=unsafe-best-match",  # as pip, which downloads the result
)
VARIABLES = {
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "proxy": "ALL_PROXY",
    "trusted-host": "UV_INSECURE_HOST",
    "constraint": "UV_CONSTRAINT",
}
"""uv's variables for pip's settings."""
_NAME = re.compile(r"[0-9a-z]([0-9a-z-]*[0-9a-z])?")
_VERSION = re.compile(VERSION_PATTERN, re.VERBOSE | re.IGNORECASE)
_LACKS_EXTRA = re.compile(r"The package `([\w.-]+)[^`]*` does not have an extra")


def resolve(
    wanted: Requirements, platform: NodePlatform, wheels: Path | None, task: str, fix: str = FIX
) -> dict[str, str]:
    """The packages that a platform lacks, by name, each as a requirement with hashes. Raises DeploymentError."""
    settings = pip_settings(wheels)
    for option in wanted.options:
        key, value = [*re.split(r"[ =]+", option, maxsplit=1), "1"][:2]
        key = "index-url" if key == "-i" else key.removeprefix("--")
        is_list = key in {"extra-index-url", "find-links", "trusted-host"}
        settings[key] = f"{settings.get(key, '')} {value}".strip() if is_list else value
    # These come from a node, which must not smuggle an option or a URL into the file.
    installed = {name: one for name, one in platform.installed if _NAME.fullmatch(name) and _VERSION.fullmatch(one)}
    with_extras = {normalize_name(one.name) for one in map(Requirement, wanted.specifiers) if one.extras}
    with tempfile.TemporaryDirectory(prefix="sage-resolve-") as scratch:
        listed, fixed = Path(scratch, "requirements.txt"), Path(scratch, "constraints.txt")
        write_lines(listed, [*_index_options(settings), f"-c {fixed.name}", *wanted.specifiers])
        argv = [*COMPILE, *platform.uv_options(), *["--prerelease=allow"] * _is_enabled(settings, "pre"), str(listed)]
        while True:
            # Only the index knows a package's extras; it has torch 2.1.0 where a node has 2.1.0+cu118.
            pins = [
                f"{name}=={version.partition('+')[0]}" if name in with_extras else _stand_in(scratch, name, version)
                for name, version in installed.items()
            ]
            write_lines(fixed, [*pins, *wanted.constraints])
            try:
                done = run_tool(argv, _environ(settings), task, fix)
            except DeploymentError as error:
                named = sorted(installed.keys() & re.findall(r"([\w-]+)[<>=\[]", error.what))
                error.what += "".join(f"\nthe node has {name}=={installed[name]}" for name in named)
                raise
            if not (more := set(_LACKS_EXTRA.findall(done.stderr)) & installed.keys() - with_extras):
                break
            with_extras |= more
    lines = [" ".join(line.split()) for line in done.stdout.replace("\\\n", "").splitlines() if line[:1].isalnum()]
    chosen = {re.split(r"[ =]", line)[0]: line for line in lines}
    return {name: line for name, line in chosen.items() if name not in dict(platform.installed)}


def write_lines(path: Path, lines: Iterable[str]) -> None:
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")


def _is_enabled(settings: Mapping[str, str], key: str) -> bool:
    return settings.get(key, "").lower() in {"1", "true", "yes", "on"}


def _index_options(settings: Mapping[str, str]) -> list[str]:
    """Lines for a requirements file, where passwords stay off the command line."""
    is_offline = _is_enabled(settings, "no-index")
    keys = ("find-links",) if is_offline else ("index-url", "extra-index-url", "find-links")
    options = [f"--{key} {place}" for key in keys for place in settings.get(key, "").split() if _may_exist(place)]
    return ["--no-index"] * is_offline + options


def _may_exist(place: str) -> bool:
    """False for a missing directory, which pip ignores and uv refuses."""
    url = urlsplit(place)
    return url.scheme not in {"", "file"} or Path("/", unquote(url.path)).exists()


def _environ(settings: Mapping[str, str]) -> dict[str, str]:
    own = {variable: " ".join(settings[key].split()) for key, variable in VARIABLES.items() if settings.get(key)}
    if bundle := os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE"):
        own.setdefault("SSL_CERT_FILE", bundle)
    if settings.get("keyring-provider") in {"import", "subprocess"}:
        own["UV_KEYRING_PROVIDER"] = "subprocess"
    return {"UV_SYSTEM_CERTS": "1", "UV_NO_WRAP": "1", **own}


def _stand_in(directory: str, name: str, version: str) -> str:
    """Write an empty wheel for an installed package, which no index may have. Returns its constraint."""
    stem = "-".join(part.replace("-", "_") for part in (name, version))
    path = Path(directory, f"{stem}-py3-none-any.whl")
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr(f"{stem}.dist-info/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        wheel.writestr(f"{stem}.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{stem}.dist-info/RECORD", "")
    return f"{name} @ {path.as_uri()}"
