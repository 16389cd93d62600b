"""Reads the user's SSH configuration by running `ssh -G`, so the settings are exactly those that ssh would use.

Settings in the cluster configuration take precedence over ssh_config(5). The exception is port 22 in the cluster
configuration: it counts as unset, so a port in ssh_config overrides it.
"""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

from sage_cluster.config.schema import SshConfig
from sage_cluster.config.workers import DEFAULT_SSH_PORT
from sage_cluster.errors import SshError
from sage_cluster.ssh.text import escape_control_characters

SYSTEM_SSH_CONFIG_PATH = Path("/etc/ssh/ssh_config")
SYSTEM_KNOWN_HOSTS_FILES = (Path("/etc/ssh/ssh_known_hosts"), Path("/etc/ssh/ssh_known_hosts2"))
DEFAULT_KEY_FILES = ("~/.ssh/id_rsa", "~/.ssh/id_ecdsa", "~/.ssh/id_ed25519")
SSH_CONFIG_TIMEOUT_SECONDS = 10.0
SUPPORTED_SSH_OPTION_PATTERN = re.compile(
    r"^\s*(HostName|Port|User|Identit\w+|Proxy\w+|UserKnownHostsFile|GlobalKnownHostsFile|HostKeyAlias|Match|Canonical\w+)"
    r"\b",
    re.IGNORECASE | re.MULTILINE,
)
"""Matches the ssh_config options that affect this client.

If none of them is set, `ssh -G` is skipped. That saves one process per node.
"""
PATH_LIST_SEPARATOR_PATTERN = re.compile(r" (?=[/~$%])")
"""The separator between files in the output of `ssh -G`, which does not quote paths with spaces."""


@dataclass(frozen=True)
class SshRoute:
    """The resolved SSH settings for connecting to a node.

    If ``key_path`` is set, only that key is used. Otherwise the SSH agent's keys and ``key_files`` are tried.
    ``identities_only`` corresponds to ssh's IdentitiesOnly, ``host_key_alias`` to HostKeyAlias,
    and ``proxy_command`` to ProxyCommand.
    """

    host: str
    port: int
    user: str
    known_hosts: tuple[Path, ...]
    key_path: Path | None = None
    key_files: tuple[Path, ...] = ()
    identities_only: bool = False
    agent_socket_path: str = ""
    host_key_alias: str = ""
    proxy_command: str = ""


def resolve_route(host: str, port: int, settings: SshConfig) -> SshRoute:
    """Resolve the SSH settings for a host. Raises SshError if the user's SSH configuration cannot be read."""
    options = _load_host_options(host, port, settings)
    explicitly_set_fields = settings.model_fields_set
    hostname = options.get("hostname", host)
    port = int(options.get("port", port)) if port == DEFAULT_SSH_PORT else port
    user = settings.user if "user" in explicitly_set_fields else options.get("user", settings.user)
    percent_tokens = {
        "%": "%",
        "h": hostname,
        "n": host,
        "p": str(port),
        "r": user,
        "u": os.environ.get("USER", user),
        "d": str(Path.home()),
        "i": str(os.getuid()),
        "k": options.get("hostkeyalias", host),
        "l": os.uname().nodename,
        "L": os.uname().nodename.partition(".")[0],
    }
    user_known_hosts_files: tuple[Path, ...] = (Path(settings.known_hosts).expanduser(),)
    if "known_hosts" not in explicitly_set_fields and "userknownhostsfile" in options:
        user_known_hosts_files = _expand_paths(
            PATH_LIST_SEPARATOR_PATTERN.split(options["userknownhostsfile"]), percent_tokens
        ) or (Path(os.devnull),)
    system_known_hosts_files = (
        _expand_paths(PATH_LIST_SEPARATOR_PATTERN.split(options["globalknownhostsfile"]), percent_tokens)
        if "globalknownhostsfile" in options
        else SYSTEM_KNOWN_HOSTS_FILES
    )
    return SshRoute(
        host=hostname,
        port=port,
        user=user,
        known_hosts=(*user_known_hosts_files, *system_known_hosts_files),
        key_path=Path(settings.key_path).expanduser() if settings.key_path else None,
        key_files=_expand_paths(
            options["identityfile"].split("\n") if "identityfile" in options else DEFAULT_KEY_FILES, percent_tokens
        ),
        identities_only=options.get("identitiesonly") == "yes",
        agent_socket_path=_resolve_agent_socket(options.get("identityagent", "SSH_AUTH_SOCK"), percent_tokens),
        host_key_alias=options.get("hostkeyalias", ""),
        proxy_command=_build_proxy_command(options, percent_tokens),
    )


def _load_host_options(host: str, port: int, settings: SshConfig) -> Mapping[str, str]:
    user_config = Path("~/.ssh/config").expanduser()
    config_files = [
        user_config,
        SYSTEM_SSH_CONFIG_PATH,
        *sorted(SYSTEM_SSH_CONFIG_PATH.with_name("ssh_config.d").glob("*.conf")),
    ]
    config_file_stats = []
    for file in config_files:
        try:
            config_file_stats.append((str(file), file.stat().st_mtime_ns, file.stat().st_size))
        except OSError:
            continue
    ssh_path = shutil.which("ssh")
    if not ssh_path or not _has_supported_ssh_options(user_config, tuple(config_file_stats)):
        return {}
    argv = [ssh_path, "-G", *_get_config_file_arguments()]
    argv += ["-p", str(port)] if port != DEFAULT_SSH_PORT else []
    argv += ["-l", settings.user] if "user" in settings.model_fields_set else []
    return _read_effective_ssh_options((*argv, "--", host), tuple(config_file_stats))


def _get_config_file_arguments() -> tuple[str, ...]:
    """Return the `-F` arguments that point ssh to ~/.ssh/config, or an empty tuple if they are not needed.

    The arguments are needed when HOME differs from the home directory in the passwd database, because ssh ignores HOME.
    """
    user_config = Path("~/.ssh/config").expanduser()
    try:
        passwd_home = Path(pwd.getpwuid(os.getuid()).pw_dir)
    except KeyError:  # The user has no passwd entry, as in some containers. ssh itself then refuses to run.
        return ()
    return ("-F", str(user_config)) if user_config.parent.parent != passwd_home and user_config.exists() else ()


@lru_cache(maxsize=8)
def _has_supported_ssh_options(user_config: Path, config_file_stats: tuple[tuple[str, int, int], ...]) -> bool:
    for name, *_ in config_file_stats:
        try:
            text = Path(name).read_text(encoding="utf-8", errors="replace")
        except OSError:
            continue
        if SUPPORTED_SSH_OPTION_PATTERN.search(text) or (
            Path(name) == user_config and re.search(r"^\s*Include\b", text, re.I | re.M)
        ):
            return True
    return False


@lru_cache(maxsize=4096)
def _read_effective_ssh_options(
    argv: tuple[str, ...], _config_file_stats: tuple[tuple[str, int, int], ...]
) -> Mapping[str, str]:
    """Run `ssh -G` and return its options as a mapping. The values of a repeated option are joined by newlines."""
    try:
        result = subprocess.run(
            argv,
            capture_output=True,
            text=True,
            timeout=SSH_CONFIG_TIMEOUT_SECONDS,
            check=False,
            stdin=subprocess.DEVNULL,
        )
        problem = escape_control_characters(result.stderr.strip()) if result.returncode else ""
    except (OSError, subprocess.TimeoutExpired) as error:
        problem = str(error)
    if problem:
        raise SshError(
            f"ssh cannot read your settings: {problem}",
            where=argv[-1],
            fix=f"see `{shlex.join(argv)}`, and correct ~/.ssh/config",
        )
    options: dict[str, str] = {}
    for line in result.stdout.splitlines():
        name, _, value = line.partition(" ")
        options[name] = f"{options[name]}\n{value}" if name in options else value
    return options


def _expand_tokens(text: str, percent_tokens: Mapping[str, str]) -> str:
    return re.sub(r"%(.)", lambda match: percent_tokens.get(match[1], match[0]), text)


def _expand_paths(path_strings: list[str] | tuple[str, ...], percent_tokens: Mapping[str, str]) -> tuple[Path, ...]:
    """Convert ssh_config values to paths, skipping the value "none".

    Environment variables are expanded here, because `ssh -G` leaves some unexpanded.
    """
    expanded_paths = (
        os.path.expandvars(_expand_tokens(text.strip('"'), percent_tokens)) for text in path_strings if text != "none"
    )
    return tuple(Path(path).expanduser() for path in expanded_paths)


def _resolve_agent_socket(identity_agent: str, percent_tokens: Mapping[str, str]) -> str:
    """Return the socket path for an IdentityAgent setting, or an empty string if there is no SSH agent."""
    if identity_agent == "none":
        return ""
    if identity_agent == "SSH_AUTH_SOCK" or identity_agent.startswith("$"):
        return os.environ.get(identity_agent.strip("${}"), "")
    return os.path.expanduser(_expand_tokens(identity_agent, percent_tokens))  # noqa: PTH111 - a path of a socket, kept as text


def _build_proxy_command(options: Mapping[str, str], percent_tokens: Mapping[str, str]) -> str:
    """Return the proxy command defined by ProxyCommand or ProxyJump, or an empty string if neither is set."""
    command = options.get("proxycommand", "none")
    if command != "none":
        return _expand_tokens(command, percent_tokens)
    *earlier_hops, last_hop = options.get("proxyjump", "none").removeprefix("ssh://").split(",")
    if last_hop == "none":
        return ""
    hop_match = re.fullmatch(r"(?:(?P<user>.+)@)?(?P<host>\[[^\]]+\]|[^:]+)(?::(?P<port>\d+))?", last_hop)
    if hop_match is None:
        raise SshError(
            f"ProxyJump {last_hop} cannot be read", where=percent_tokens["n"], fix="write it as user@host:port"
        )
    argv = [
        "ssh",
        *_get_config_file_arguments(),
        "-o",
        "BatchMode=yes",
        *(("-l", hop_match["user"]) if hop_match["user"] else ()),
    ]
    argv += ["-p", hop_match["port"]] if hop_match["port"] else []
    argv += ["-J", ",".join(earlier_hops)] if earlier_hops else []
    return shlex.join(
        [*argv, "-W", f"[{percent_tokens['h']}]:{percent_tokens['p']}", "--", hop_match["host"].strip("[]")]
    )
