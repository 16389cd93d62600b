"""Resolves dependencies for a node's platform with uv.

pip cannot be used, because it evaluates environment markers for the local machine instead of the node.
"""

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

from sage_cluster.deployment.platform import NodePlatform, normalize_package_name
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.tools import read_pip_settings, run_tool
from sage_cluster.errors import DeploymentError

DEPENDENCY_ERROR_ADVICE = (
    "put the missing wheels into a directory and name it in deploy.wheels, "
    "or correct the project or its requirements (a constraint is what the node has installed, "
    "unless deploy.replaceable names it); if its version comes from git, deploy it as a wheel (--project FILE.whl)"
)
UV_COMPILE_COMMAND = (
    *(sys.executable, "-m", "uv", "pip", "compile", "--python", sys.executable, "--no-config", "--color=never"),
    *("--only-binary=:all:", "--generate-hashes", "--no-header", "--no-annotate", "--no-cache"),
    "--index-strategy=unsafe-best-match",  # choose among indexes as pip does, since pip downloads the wheels
)
UV_ENV_VAR_BY_PIP_SETTING = {
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
    "proxy": "ALL_PROXY",
    "trusted-host": "UV_INSECURE_HOST",
    "constraint": "UV_CONSTRAINT",
}
"""Maps pip settings to the equivalent environment variables for uv."""
_PACKAGE_NAME_PATTERN = re.compile(r"[0-9a-z]([0-9a-z-]*[0-9a-z])?")
_PACKAGE_VERSION_PATTERN = re.compile(VERSION_PATTERN, re.VERBOSE | re.IGNORECASE)
_MISSING_EXTRA_PATTERN = re.compile(r"The package `([\w.-]+)[^`]*` does not have an extra")


def resolve_requirements(
    requirements: Requirements,
    platform: NodePlatform,
    wheels_dir: Path | None,
    task_description: str,
    error_advice: str = DEPENDENCY_ERROR_ADVICE,
) -> dict[str, str]:
    """Resolve requirements for a platform, and return the packages that are not yet installed there.

    The result maps each package name to a pinned requirement line with hashes. Raises DeploymentError.
    """
    pip_settings = read_pip_settings(wheels_dir)
    for option in requirements.options:
        key, value = [*re.split(r"[ =]+", option, maxsplit=1), "1"][:2]
        key = "index-url" if key == "-i" else key.removeprefix("--")
        is_multi_valued = key in {"extra-index-url", "find-links", "trusted-host"}
        pip_settings[key] = f"{pip_settings.get(key, '')} {value}".strip() if is_multi_valued else value
    # The names and versions come from a node, which must not be able to inject an option or a URL into the file.
    installed_versions = {
        name: version
        for name, version in platform.installed
        if _PACKAGE_NAME_PATTERN.fullmatch(name) and _PACKAGE_VERSION_PATTERN.fullmatch(version)
    }
    packages_with_extras = {
        normalize_package_name(requirement.name)
        for requirement in map(Requirement, requirements.specifiers)
        if requirement.extras
    }
    with tempfile.TemporaryDirectory(prefix="sage-resolve-") as temp_dir:
        requirements_file, constraints_file = Path(temp_dir, "requirements.txt"), Path(temp_dir, "constraints.txt")
        write_lines(
            requirements_file,
            [*_format_index_options(pip_settings), f"-c {constraints_file.name}", *requirements.specifiers],
        )
        argv = [
            *UV_COMPILE_COMMAND,
            *platform.build_uv_options(),
            *["--prerelease=allow"] * _is_pip_setting_enabled(pip_settings, "pre"),
            str(requirements_file),
        ]
        while True:
            # Packages with extras must be looked up in the index. Drop the local version suffix for that: the index has
            # torch 2.1.0, but not 2.1.0+cu118.
            installed_version_pins = [
                f"{name}=={version.partition('+')[0]}"
                if name in packages_with_extras
                else _write_stub_wheel(temp_dir, name, version)
                for name, version in installed_versions.items()
            ]
            write_lines(constraints_file, [*installed_version_pins, *requirements.constraints])
            try:
                result = run_tool(argv, _build_uv_environ(pip_settings), task_description, error_advice)
            except DeploymentError as error:
                packages_named_in_error = sorted(installed_versions.keys() & re.findall(r"([\w-]+)[<>=\[]", error.what))
                error.what += "".join(
                    f"\nthe node has {name}=={installed_versions[name]}" for name in packages_named_in_error
                )
                raise
            if not (
                stubbed_packages_needing_extras := set(_MISSING_EXTRA_PATTERN.findall(result.stderr))
                & installed_versions.keys() - packages_with_extras
            ):
                break
            packages_with_extras |= stubbed_packages_needing_extras
    pin_lines = [
        " ".join(line.split()) for line in result.stdout.replace("\\\n", "").splitlines() if line[:1].isalnum()
    ]
    pin_by_package = {re.split(r"[ =]", line)[0]: line for line in pin_lines}
    return {name: line for name, line in pin_by_package.items() if name not in dict(platform.installed)}


def write_lines(path: Path, lines: Iterable[str]) -> None:
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")


def _is_pip_setting_enabled(pip_settings: Mapping[str, str], key: str) -> bool:
    return pip_settings.get(key, "").lower() in {"1", "true", "yes", "on"}


def _format_index_options(pip_settings: Mapping[str, str]) -> list[str]:
    """Format pip's package index settings as lines of a requirements file.

    The settings go into a file instead of onto the command line, because index URLs may contain passwords.
    """
    is_offline = _is_pip_setting_enabled(pip_settings, "no-index")
    location_keys = ("find-links",) if is_offline else ("index-url", "extra-index-url", "find-links")
    options = [
        f"--{key} {location}"
        for key in location_keys
        for location in pip_settings.get(key, "").split()
        if _is_url_or_existing_path(location)
    ]
    return ["--no-index"] * is_offline + options


def _is_url_or_existing_path(location: str) -> bool:
    """Return whether a package source is a remote URL or an existing path.

    Missing directories must be filtered out, because uv fails on them whereas pip ignores them.
    """
    url = urlsplit(location)
    return url.scheme not in {"", "file"} or Path("/", unquote(url.path)).exists()


def _build_uv_environ(pip_settings: Mapping[str, str]) -> dict[str, str]:
    variables = {
        variable: " ".join(pip_settings[key].split())
        for key, variable in UV_ENV_VAR_BY_PIP_SETTING.items()
        if pip_settings.get(key)
    }
    if ca_bundle := os.environ.get("REQUESTS_CA_BUNDLE") or os.environ.get("CURL_CA_BUNDLE"):
        variables.setdefault("SSL_CERT_FILE", ca_bundle)
    if pip_settings.get("keyring-provider") in {"import", "subprocess"}:
        variables["UV_KEYRING_PROVIDER"] = "subprocess"
    return {"UV_SYSTEM_CERTS": "1", "UV_NO_WRAP": "1", **variables}


def _write_stub_wheel(directory: str, name: str, version: str) -> str:
    """Write an empty wheel that stands in for a package installed on a node. Return a "name @ URL" constraint for it.

    The stub lets uv select the installed version even if no package index offers that version.
    """
    stem = "-".join(part.replace("-", "_") for part in (name, version))
    path = Path(directory, f"{stem}-py3-none-any.whl")
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr(f"{stem}.dist-info/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        wheel.writestr(f"{stem}.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{stem}.dist-info/RECORD", "")
    return f"{name} @ {path.as_uri()}"
