"""Cluster files of Ray's own launcher (`ray up`) and of SkyPilot, made into a configuration of ours.

References: https://docs.ray.io/en/latest/cluster/vms/references/ray-cluster-configuration.html (provider ``local``) and
https://docs.skypilot.co/en/latest/reservations/existing-machines.html (node pools).
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from typing import Any

import yaml

from sage_cli.formats import STAMP
from sage_cluster.config.schema import Config, WorkerConfig
from sage_cluster.config.values import OWN_ARGUMENTS, OWN_WHERE_SET
from sage_cluster.errors import ConfigError

Data = dict[str, Any]

LAUNCHERS = {"ray": "Ray's launcher (`ray up`)", "skypilot": "SkyPilot"}
SETTINGS_OF_OPTIONS = {
    "--port": "head_port",
    "--include-dashboard": "dashboard",
    "--dashboard-port": "dashboard_port",
    "--dashboard-host": "dashboard_host",
    "--ray-client-server-port": "ray_client_server_port",
    "--temp-dir": "temp_dir",
    **{option: key for option, key in OWN_WHERE_SET.items() if key != "labels"},
}
BOOLEANS = {"true": True, "false": False}
WHY_LEFT_OUT = {
    "cluster_name": "a cluster is named by its configuration file",
    "setup_commands": "what they install has to be on the nodes; for `module load` and the like see setup_commands",
    "head_setup_commands": "what they install has to be on the head",
    "worker_setup_commands": "what they install has to be on the workers",
    "initialization_commands": "run them on the nodes yourself",
    "file_mounts": "see `sage-cluster deploy` for a project and what it needs",
    "docker": "Ray is run as the user who logs in, in no container",
    "password": "log in with a key: `sage-cluster setup-ssh` puts it there",
    "ssh_proxy_command": "write it as ProxyCommand into ~/.ssh/config",
}
NOT_NEEDED = "the machines exist already, and no others are made"


def format_of(data: Mapping[Any, Any]) -> str:
    """The launcher of a cluster file, "ray" or "skypilot"; empty for any other file."""
    if data.keys() & Config.model_fields.keys():
        return ""
    if isinstance(data.get("provider"), dict):
        return "ray"
    pools = [pool for pool in data.values() if isinstance(pool, dict) and "hosts" in pool]
    return "skypilot" if pools and len(pools) == len(data) else ""


def converted(where: str, data: Mapping[Any, Any], pool: str = "") -> str:
    """The equivalent configuration of the file ``where``, with comments on what was left out.

    Of several SkyPilot pools ``pool`` is taken. Raises ConfigError where the file names no machines.
    """
    kind = format_of(data)
    if not kind:
        raise ConfigError(
            "is not a cluster file of Ray or SkyPilot",
            where=where,
            fix="a file of SAGE needs no import: name it by --config",
        )
    left_out: dict[str, str] = {}
    ours = _from_ray(where, data, left_out) if kind == "ray" else _from_skypilot(where, data, pool, left_out)
    comments = [f"{key}: {reason}" for key, reason in left_out.items()]
    lines = [f"Made of {where} by 'sage-cluster config import'.", *(["Left out:", *comments] if comments else [])]
    header = "".join(f"# {line}\n" for line in lines)
    return header + "\n" + yaml.safe_dump({**STAMP, **ours}, sort_keys=False, allow_unicode=True)


def _from_ray(where: str, data: Mapping[Any, Any], left_out: dict[str, str]) -> Data:
    provider, auth = data["provider"], data.get("auth") or {}
    if not provider.get("head_ip"):
        kind = provider.get("type", "unknown")
        raise ConfigError(
            f"names no machines (provider.type is {kind}, without head_ip): they would be made when the cluster starts",
            where=where,
            fix="make the machines first, then write a file with 'sage-cluster config init' and name them there",
        )
    head: Data = {"host": provider["head_ip"]}
    worker: Data = {}
    for role, settings in (("head", head), ("worker", worker)):
        for command in data.get(f"{role}_start_ray_commands") or ():
            for part in re.split(r"\s*(?:&&|;)\s*", str(command)):
                try:
                    _take_command(part, settings, left_out)
                except ValueError as error:
                    raise ConfigError(
                        f"{role}_start_ray_commands has {part!r}, expected a command ({error})",
                        where=where,
                        fix="correct it there: a command with ': ' in it needs quotes",
                    ) from error
    worker = {key: value for key, value in worker.items() if key in WorkerConfig.model_fields}
    ssh = {"user": auth.get("ssh_user"), "key_path": auth.get("ssh_private_key")}
    known = {"provider", "auth", "head_start_ray_commands", "worker_start_ray_commands"}
    _leave_out({key: value for key, value in data.items() if key not in known}, left_out)
    _leave_out({key: value for key, value in auth.items() if key not in {"ssh_user", "ssh_private_key"}}, left_out)
    return _filled(head=head, worker=worker, ssh=ssh, workers_ssh_hosts=list(provider.get("worker_ips") or []))


def _take_command(command: str, settings: Data, left_out: dict[str, str]) -> None:
    """The settings in one command: `ray start` with its options, `conda activate`, or a setup command."""
    if found := re.fullmatch(r"(?:conda|mamba|micromamba|source) activate ([\w./~-]+)", command):
        settings["conda_env"] = found[1]
        return
    started = re.fullmatch(r"(\S*\bray) (start|stop)\b(.*)", command)
    if not started:
        if command.startswith("ulimit"):
            left_out[command] = "set it for the user on the nodes, limits.conf(5)"
        elif command:
            settings.setdefault("setup_commands", []).append(command)
        return
    if started[2] == "stop":
        return
    if "/" in started[1]:
        settings["ray_command"] = started[1]
    arguments = shlex.split(started[3])
    while arguments:
        option, equals, value = arguments.pop(0).partition("=")
        if not equals and arguments and not arguments[0].startswith("--"):
            value = arguments.pop(0)
        if key := SETTINGS_OF_OPTIONS.get(option):
            is_json = re.fullmatch(r"\d+|\{.*\}", value)
            settings[key] = json.loads(value) if is_json else BOOLEANS.get(value.lower(), value)
        elif option not in OWN_ARGUMENTS and option != "--autoscaling-config":
            settings.setdefault("ray_args", []).append(f"{option}={value}" if value else option)


def _from_skypilot(where: str, data: Mapping[Any, Any], name: str, left_out: dict[str, str]) -> Data:
    if name not in data and (name or len(data) > 1):
        raise ConfigError(
            f"has the pools {', '.join(map(str, data))}, of which one makes a cluster",
            where=where,
            fix="name it: sage-cluster config import FILE --pool NAME",
        )
    pool = data[name or next(iter(data))]
    hosts = [_skypilot_host(host, left_out) for host in pool["hosts"] or ()]
    if not hosts:
        raise ConfigError("names no hosts", where=where, fix="add them below 'hosts:'")
    head = hosts[0]
    _leave_out({key: value for key, value in pool.items() if key not in {"hosts", "user", "identity_file"}}, left_out)
    ssh = {"user": pool.get("user"), "key_path": pool.get("identity_file")}
    return _filled(head=head, ssh=ssh, workers_ssh_hosts=hosts[1:])


def _skypilot_host(host: object, left_out: dict[str, str]) -> Data:
    if not isinstance(host, dict):
        return {"host": str(host)}
    _leave_out({key: value for key, value in host.items() if key not in {"ip", "user", "identity_file"}}, left_out)
    settings = {"host": host.get("ip"), "user": host.get("user"), "key_path": host.get("identity_file")}
    return {key: value for key, value in settings.items() if value}


def _leave_out(data: Mapping[Any, Any], left_out: dict[str, str]) -> None:
    for key, value in data.items():
        if value:
            left_out[str(key)] = WHY_LEFT_OUT.get(str(key), NOT_NEEDED)


def _filled(**sections: Any) -> Data:  # noqa: ANN401
    """The sections that are not empty, without missing values."""
    for section in sections.values():
        if isinstance(section, dict):
            for key in [key for key, value in section.items() if value is None]:
                del section[key]
    return {name: section for name, section in sections.items() if section or name == "workers_ssh_hosts"}
