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
import socket
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from sage_cluster.config.schema import SshConfig
from sage_cluster.config.workers import DEFAULT_SSH_PORT
from sage_cluster.errors import SshError
from sage_cluster.ssh.option_memory import recall_or_read
from sage_cluster.ssh.text import escape_control_characters

SYSTEM_SSH_CONFIG_PATH = Path("/etc/ssh/ssh_config")
SYSTEM_KNOWN_HOSTS_FILES = (Path("/etc/ssh/ssh_known_hosts"), Path("/etc/ssh/ssh_known_hosts2"))
DEFAULT_KNOWN_HOSTS_FILE = SshConfig.model_fields["known_hosts"].default
DEFAULT_KEY_FILES = ("~/.ssh/id_rsa", "~/.ssh/id_ecdsa", "~/.ssh/id_ed25519")
SSH_CONFIG_TIMEOUT_SECONDS = 10.0
PATH_LIST_SEPARATOR_PATTERN = re.compile(r" (?=[/~$%])")
"""The separator between files in the output of `ssh -G`, which does not quote paths with spaces."""
ADDRESS_FAMILY_BY_NAME = {"inet": socket.AF_INET, "inet6": socket.AF_INET6}
OFF_VALUES = {"none", "no", "false"}


@dataclass(frozen=True)
class SshRoute:
    """The resolved SSH settings for connecting to a node.

    If ``key_path`` is set, only that key is used. Otherwise the SSH agent's keys and ``key_files`` are tried.
    The other fields correspond to the options of ssh_config(5) with similar names. ``enabled_options`` has the
    lower-case names of all options that are not switched off.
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
    proxy_passes_descriptor: bool = False
    certificate_files: tuple[Path, ...] = ()
    revoked_host_keys: tuple[Path, ...] = ()
    accepts_new_host_key: bool = False
    address_family: socket.AddressFamily = socket.AF_UNSPEC
    bind_address: str = ""
    connect_timeout: float = 0.0
    enabled_options: frozenset[str] = frozenset()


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
    key_files = options["identityfile"].split("\n") if "identityfile" in options else DEFAULT_KEY_FILES
    ssh_timeout = options.get("connecttimeout", "")
    follows_ssh_timeout = ssh_timeout.isdigit() and "connect_timeout" not in explicitly_set_fields
    return SshRoute(
        host=hostname,
        port=port,
        user=user,
        known_hosts=_list_known_hosts_files(options, settings, percent_tokens),
        key_path=Path(settings.key_path).expanduser() if settings.key_path else None,
        key_files=_expand_paths(key_files, percent_tokens),
        identities_only=options.get("identitiesonly") == "yes",
        agent_socket_path=_resolve_agent_socket(options.get("identityagent", "SSH_AUTH_SOCK"), percent_tokens),
        host_key_alias=options.get("hostkeyalias", ""),
        proxy_command=_build_proxy_command(options, percent_tokens),
        proxy_passes_descriptor=options.get("proxyusefdpass") == "yes" and "proxycommand" in options,
        certificate_files=_expand_paths(options.get("certificatefile", "none").split("\n"), percent_tokens),
        revoked_host_keys=_expand_paths(
            PATH_LIST_SEPARATOR_PATTERN.split(options.get("revokedhostkeys", "none")), percent_tokens
        ),
        accepts_new_host_key=settings.host_keys == "accept-new"
        if "host_keys" in explicitly_set_fields
        else options.get("stricthostkeychecking") in {"accept-new", "false"},
        address_family=ADDRESS_FAMILY_BY_NAME.get(options.get("addressfamily", ""), socket.AF_UNSPEC),
        bind_address=options.get("bindaddress", ""),
        # A shorter limit would also apply to the answers of a busy node.
        connect_timeout=max(settings.connect_timeout, float(ssh_timeout) if follows_ssh_timeout else 0.0),
        enabled_options=frozenset(name for name, value in options.items() if value not in OFF_VALUES),
    )


def _list_known_hosts_files(
    options: Mapping[str, str], settings: SshConfig, percent_tokens: Mapping[str, str]
) -> tuple[Path, ...]:
    """Return the known hosts files, beginning with the one that records new hosts."""

    def expand(option: str) -> tuple[Path, ...]:
        return _expand_paths(PATH_LIST_SEPARATOR_PATTERN.split(options[option]), percent_tokens)

    files: tuple[Path, ...] = (Path(settings.known_hosts).expanduser(),)
    # Files from `config init` of 0.6.0 spell out the default, which therefore hides none of ssh's files.
    if "userknownhostsfile" in options and files[0] == Path(DEFAULT_KNOWN_HOSTS_FILE).expanduser():
        ssh_files = expand("userknownhostsfile") or (Path(os.devnull),)
        is_default_of_ssh = ssh_files[0].parent.parent == _get_passwd_home() and ssh_files[0].name == "known_hosts"
        files = (*files, *ssh_files) if is_default_of_ssh or "known_hosts" in settings.model_fields_set else ssh_files
    system_files = expand("globalknownhostsfile") if "globalknownhostsfile" in options else SYSTEM_KNOWN_HOSTS_FILES
    return tuple(dict.fromkeys((*files, *system_files)))


def _load_host_options(host: str, port: int, settings: SshConfig) -> Mapping[str, str]:
    ssh_path = shutil.which("ssh")
    if not ssh_path or not _get_passwd_home():
        return {}
    argv = [ssh_path, "-G", "-T", *get_config_file_arguments()]
    argv += ["-p", str(port)] if port != DEFAULT_SSH_PORT else []
    argv += ["-l", settings.user] if "user" in settings.model_fields_set else []
    return recall_or_read((*argv, "--", host), _read_effective_ssh_options)


def _get_passwd_home() -> Path | None:
    """Return the home in the passwd database. Without an entry, as in some containers, ssh refuses to run."""
    try:
        return Path(pwd.getpwuid(os.getuid()).pw_dir)
    except KeyError:
        return None


def get_config_file_arguments() -> tuple[str, ...]:
    """Return the `-F` arguments that point ssh to ~/.ssh/config, or an empty tuple if they are not needed.

    The arguments are needed when HOME differs from the home directory in the passwd database, because ssh ignores HOME.
    """
    user_config = Path("~/.ssh/config").expanduser()
    if user_config.parent.parent == _get_passwd_home():
        return ()
    return "-F", str(next(filter(os.path.exists, (user_config, SYSTEM_SSH_CONFIG_PATH)), os.devnull))


def _read_effective_ssh_options(argv: tuple[str, ...]) -> Mapping[str, str]:
    """Run `ssh -G` and return its options as a mapping. The values of a repeated option are joined by newlines."""
    try:
        result = subprocess.run(
            argv,
            capture_output=True,
            text=True,
            errors="surrogateescape",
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
    *earlier_hops, last_hop = (
        _expand_tokens(options.get("proxyjump", "none"), percent_tokens).replace("ssh://", "").split(",")
    )
    if last_hop == "none":
        return ""
    hop_match = re.fullmatch(r"(?:(?P<user>.+)@)?(?P<host>\[[^\]]+\]|[^:]+)(?::(?P<port>\d+))?", last_hop)
    if hop_match is None:
        raise SshError(
            f"ProxyJump {last_hop} cannot be read", where=percent_tokens["n"], fix="write it as user@host:port"
        )
    argv = [
        "ssh",
        *get_config_file_arguments(),
        "-o",
        "BatchMode=yes",
        *(("-l", hop_match["user"]) if hop_match["user"] else ()),
    ]
    argv += ["-p", hop_match["port"]] if hop_match["port"] else []
    argv += ["-J", ",".join(earlier_hops)] if earlier_hops else []
    return shlex.join(
        [*argv, "-W", f"[{percent_tokens['h']}]:{percent_tokens['p']}", "--", hop_match["host"].strip("[]")]
    )
