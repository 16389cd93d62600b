"""Builds the command prefix that runs a program in a node's container, by sending `container.sh`.

Only a start creates the node's container. Without one, other programs run on the host or in a temporary container,
and leave nothing behind.

Until the container exists, the script sends the supervisor the heartbeats of a stopped node. `container_files.sh`
chooses the mounts. It never hides a file of the image that may matter, so it first lists the image's home, working
directory and users, once per image. Before a removal it copies out what the engine's `diff` shows as new there, which
also works for a stopped container and for one of release 0.4.0.
"""

from __future__ import annotations

import json
import re
import shlex
import zlib
from base64 import b64encode
from collections.abc import Callable, Mapping
from importlib.resources import files
from typing import Any, Literal

from sage_cluster.config.run_options import parse_run_options
from sage_cluster.errors import NodeError
from sage_cluster.on_node.place import get_place
from sage_cluster.on_node.protocol import ContainerSpec, Heartbeat
from sage_cluster.ssh.text import escape_control_characters

Action = Literal["start", "run", "query", "try", "host", "guess", "watch", "login", "release", "find", "pull"]
RUN_BASE64_SCRIPT_COMMAND = 'eval "$(echo "$0" | base64 -d)"'
"""Shell code that decodes and runs a script.

The script is sent as base64, because login shells differ in how they treat quotes and newlines.
"""
SCRIPT = "".join(
    re.sub(r"(?m)^ *(#.*\n)?", "", files(__package__).joinpath(name).read_text("utf-8"))
    for name in ("container_files.sh", "container.sh")
)
ACTION_BY_PLACE: Mapping[str, Action] = {
    "host": "host",
    "container or host": "query",
    "image": "run",
    "new container": "start",
    "awaited container": "watch",
}
IDLE_HEARTBEAT: Heartbeat = {
    "running": [],
    "stopped": [],
    "health": "none",
    "node_id": "",
    "session": "",
    "nodes": None,
    "dashboard_wanted": False,
}
"""The state of a node that has no container."""


def build_function_prefix(spec: Mapping[str, Any], node_function: Callable[..., object]) -> list[str]:
    """Return the prefix for a function of `sage_cluster.on_node`. It is empty if the function runs on the host."""
    action = ACTION_BY_PLACE[get_place(node_function)]
    if "container" not in spec:
        return []
    if action == "host":
        return build_container_command(spec, action)
    if not spec["container"]["environment"]:
        # The cluster has yet to switch to the image, or this controller has not read that it has.
        if action in ("start", "watch"):
            return []
        action = "guess"
    elif spec.get("is_trial"):
        action = "try"
    elif action == "query" and spec.get("versions"):
        action = "run"
    return build_container_command(spec, action)


def build_container_command(spec: Mapping[str, Any], action: Action) -> list[str]:
    """Return the command line for an action of `container.sh`. Append the program to run, if the action has one."""
    container: ContainerSpec = spec["container"]
    options = [*container["options"], *(container["gpu_options"] if action in {"start", "run", "try"} else ())]
    directories = {"temp_dir": spec["temp_dir"], "log_dir": spec["log_dir"], "sage_home": container["sage_home"]}
    parsed = parse_run_options([shlex.join(options)])
    variables = {
        **directories,
        "working_directory": next((one.value for one in reversed(parsed) if one.name in {"-w", "--workdir"}), ""),
        "keeps_groups": "yes" if any(option.keeps_groups for option in parsed) else "",
        "is_temp_dir_private": "yes" if "temp_dir" in spec.get("private_dirs", ()) else "",
        "engine": container["engine"],
        "image": container["id"] or container["name"],
        "image_name": container["name"],
        "environment": container["environment"],
        "node": f"{re.sub(r'[^A-Za-z0-9_.-]', '-', spec['name'])}-{_compute_checksum(spec['temp_dir'].rstrip('/'))}",
        "needed_mark": f"{zlib.crc32(spec['cluster'].encode()):08x}" if spec.get("needs_mark") else "",
        "settings": _compute_checksum([options, directories]),
        "heartbeat_interval": f"{spec['heartbeat_interval']:g}",
        "idle_heartbeat": spec.get("message_frame", "") + json.dumps({"heartbeat": IDLE_HEARTBEAT}),
    }
    script = "".join(f"{name}={_quote_expanding_home(value)}\n" for name, value in variables.items())
    script += "user_volumes=" + "'\n'".join(_quote_expanding_home(one.volume) for one in parsed if one.volume) + "\n"
    # The container has all of the host's shared memory, and Podman refuses a size for that.
    words = [word for one in parsed if one.name != "--shm-size" and not one.keeps_groups for word in one.words]
    script += f'with_options() {{ "$engine" run {" ".join(map(_quote_expanding_home, words))} "$@"; }}\n{SCRIPT}'
    return ["sh", "-c", RUN_BASE64_SCRIPT_COMMAND, b64encode(script.encode()).decode(), action]


def make_container_error(node_name: str, container: ContainerSpec, stderr: str) -> NodeError:
    """Return the error for a command that gave no answer, from the output of `container.sh` or the engine."""
    output = escape_control_characters(stderr.strip()[-2000:])
    if match := re.search(r"(?s)sage-cluster-container: (.*) -> (.*)", output):
        return NodeError(match[1], where=node_name, fix=match[2])
    return NodeError(
        f"a program failed in the image {container['name']}: {output or 'the container has ended'}",
        where=node_name,
        fix="check image.run_options and num_gpus, and that the image has sh, sleep and a Python that any user may run",
    )


def _compute_checksum(value: object) -> str:
    return f"{zlib.crc32(json.dumps(value).encode()):08x}"


def _quote_expanding_home(word: str) -> str:
    """Quote a word for sh, so that only a `~` at the start of a path is expanded."""
    return '"$HOME"'.join(map(shlex.quote, re.split(r"(?:^|(?<=[:=]))~(?=[/:]|$)", word)))
