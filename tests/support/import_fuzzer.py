"""Imports expanding and mutated files under limits on memory and CPU time. Arguments: a seed and a number of files.

Each file must be imported, or refused with a ConfigError that names it. Prints those that are not.
"""

from __future__ import annotations

import json
import random
import resource
import signal
import sys
import tempfile
import traceback
import warnings
from pathlib import Path

from sage_cluster import ConfigManager
from sage_cluster.errors import ConfigError

MAX_MEMORY, MAX_CPU_SECONDS = 2**30, 10


def launcher(command):
    return json.dumps({"provider": {"head_ip": "h"}, "head_start_ray_commands": [command]})


EXPANDING = [
    "[w]\n" + "".join(f"r{n}-[1:9000]\n" for n in range(500)),
    "[w]\nn[1:99999999]-[4:1]\n",
    "[w]\nn" + "[1:1]" * 2000,
    "[w]\nn[1:" + "9" * 5000 + "]",
    "[a0]\nh\n" + "".join(f"[{g}{n + 1}:children]\na{n}\nb{n}\n" for n in range(30) for g in "ab"),
    "".join(f"[g{n}:children]\ng{n + 1}\n" for n in range(1200)) + "[g1200]\nh\n",
    "n[1:9000]\n[all:vars]\n" + "".join(f"v{n}=1\n" for n in range(9000)),
    "h\n[all:vars]\na=" + "x" * 60000 + "\nansible_user=" + "{{a}}" * 12000,
    "a: &a " + "x" * 20000 + "\nprovider: {head_ip: h, worker_ips: [" + "*a," * 2000 + "]}",
    launcher("A=x; " + "A=$A$A; " * 40 + "ray start --head"),
    launcher("ray start --resources='" + '{"a":' * 3000 + "1" + "}" * 3000 + "'"),
    launcher('a "$(' * 40 + "b c" + ')"' * 40),
    launcher("pip install " * 1000),
    launcher("key" * 10000),
    launcher(
        "".join(f"sh <<E{n}x\n" for n in range(150)) + "ray start\n" + "".join(f"E{n}x\n" for n in range(149, -1, -1))
    ),
]
FILES = [
    "[gpu]\ng[08:09] ansible_user=ml\nu@b:22 ansible_host={{x}}\n[r:children]\ngpu\n[r:vars]\nx=a\nansible_port=2",
    "all: {vars: {ansible_port: 22}, children: {g: {hosts: {a: {ansible_host: b}, c: null}}}}",
    "pool: {user: u, identity_file: k, hosts: [a, {ip: b, user: c}]}",
    "provider: {head_ip: a, worker_ips: [b]}\nauth: {ssh_user: u}\nray: {num_cpus: 1}\nremote: {conda_env: e}",
]
SCRIPTS = [
    "export A=1; . v/bin/activate && B=$A ray start --port=$A --labels a=b --resources='{\"a\": 1}' > log 2>&1 x",
    'if [ -f a ]; then eval "$(conda shell.bash hook)"; fi; echo p | sudo bash -c "conda run -n e ray start"',
    "bash <<E\nray stop || (cd a; rm b)\nE\nfor a in b; do pip install c; done",
]
PIECES = [*"[]{}():,;&|<>$`'\"\\#=@*~/ \n\0é²", "", "2026-01-01", "null", "1.5", "[]", "{}", "$(", "<<", "\\ud800"]


def mutated(rng, text):
    for _ in range(rng.randint(1, 3)):
        start = rng.randrange(len(text) + 1)
        end = start + rng.choice([0, 1, 1, 4, 12])
        piece = rng.choice(PIECES) if rng.random() < 0.7 else text[start:end]
        text = text[:start] + piece * rng.choices([1, 2, 50, 2500], [80, 10, 7, 3])[0] + text[end:]
    return text


def problem_of(text):
    with tempfile.TemporaryDirectory() as directory:
        (source := Path(directory, "theirs")).write_text(text)
        manager = ConfigManager(Path(directory, "ours.yaml"))
        signal.setitimer(signal.ITIMER_PROF, MAX_CPU_SECONDS)
        try:
            manager.import_config(source)
            manager.load()
        except ConfigError as error:
            return "" if "theirs" in str(traceback.format_exception_only(error)) else str(error)
        except (Exception, KeyboardInterrupt):  # noqa: BLE001 - any other error is a finding
            return traceback.format_exc(limit=-4)
    return ""


def main(seed, count):
    resource.setrlimit(resource.RLIMIT_AS, (MAX_MEMORY, MAX_MEMORY))
    signal.signal(signal.SIGPROF, signal.default_int_handler)
    warnings.simplefilter("ignore")
    rng = random.Random(seed)
    files = [mutated(rng, rng.choice(FILES)) for _ in range(count // 2)]
    scripts = [launcher(mutated(rng, rng.choice(SCRIPTS))) for _ in range(count // 2)]
    for text in (*EXPANDING, *files, *scripts):
        if problem := problem_of(text):
            sys.stdout.write(f"{text[:300]!a}\n{problem[-900:]}\n")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
