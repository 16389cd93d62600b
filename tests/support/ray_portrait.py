"""Runs on a node, and prints what can be seen of its Ray from outside, without the numbers that differ between starts.

Usage: ray_portrait.py TEMP_DIR. The keys "pids" and "stacks" map each process's label to its pid and to the address of
its stack, which only forks share.
"""

import contextlib
import json
import os
import re
import sys
import urllib.request
from pathlib import Path

import psutil

STATUS_FIELDS = ("Name", "Umask", "SigBlk", "SigIgn", "NoNewPrivs", "Cpus_allowed", "Groups")
TRACEBACK_END = re.compile(r"Traceback.*\n(?: .*\n)*(.*)")
DAEMON_STDERR = re.compile(r"(\w+_agent|dashboard|\w*monitor)\.err")
AGENT_TITLES = {"agent.py": "ray::DashboardAgent", "main.py": "ray::RuntimeEnvAgent"}
"""Ray 2.49 gives its agents no title."""


def blur(text):
    return re.sub(r"raysubmit_\w+|(?<=--config_list=)\S+|\b[0-9a-f]{8,}\b|(?<=[_-])[0-9a-f]{16,}|\d+", "N", text)


def label(process):
    words = [word for word in process.cmdline() if word] or [f"<{process.status()}>"]
    if any(word.startswith("sage-cluster-stand-in-") for word in words):
        return f"stand-in for {next(Path(word).name for word in words if word.endswith('.py'))}"
    if not Path(words[0]).name.startswith("python") or " " in words[0]:
        return blur(Path(words[0].split()[0]).name)
    if "-c" in words[:3]:
        return re.search(r"multiprocessing\.\w+|$", " ".join(words))[0]
    name = Path(next(word for word in words[1:] if not word.startswith("-"))).name
    return AGENT_TITLES.get(name, name)


def describe(process):
    proc = Path("/proc", str(process.pid))
    status = dict(line.split(":", 1) for line in (proc / "status").read_text().splitlines())
    command = re.sub(r"_agent_command=\S+ -IS -c '[^']+' \S+ ", "_agent_command=", " ".join(process.cmdline()).strip())
    # A title erases the environment unless its first variable was set again, and Ray 2.56 orders them at random.
    environ = {} if command in AGENT_TITLES.values() else process.environ()
    return {
        "parent": label(process.parent()) if process.ppid() > 1 else "init",
        "command": sorted(blur(command).split()),
        "environment": {name: blur(value) for name, value in environ.items() if name != "_"},
        "limits": (proc / "limits").read_text(),
        "status": {name: status[name] for name in STATUS_FIELDS},
        "directory": blur(process.cwd()),
        "nice": process.nice(),
        "oom score": (proc / "oom_score_adj").read_text(),
        "leads its group": os.getpgid(process.pid) == process.pid,
        "standard files": [blur(str((proc / f"fd/{number}").readlink())) for number in range(3)],
    }


def read_metrics(raylet):
    options = dict(word.partition("=")[::2] for word in raylet.cmdline())
    port = int(options["--metrics_export_port"])
    url = f"http://{options['--node_ip_address']}:{port}/metrics"
    with urllib.request.urlopen(url, timeout=20) as response:
        samples = re.findall(r"^(ray_(?:component|node)_\w+)\{(.*)\} (\S+)$", response.read().decode(), re.MULTILINE)
    labelled = [(name, dict(re.findall(r'(\w+)="([^"]*)"', labels)), float(value)) for name, labels, value in samples]
    return {
        "names": sorted({f"{name} {' '.join(sorted(labels))}" for name, labels, _ in labelled}),
        "rss": {
            labels["Component"]: value
            for name, labels, value in labelled
            if name.startswith("ray_component_rss") and value
        },
    }


def main(temp_dir):
    portrait = {"processes": {}, "pids": {}, "stacks": {}}
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.NoSuchProcess, FileNotFoundError, ProcessLookupError):
            if process.username() == "sage" and not process.name().startswith("sshd"):
                name = label(process)
                portrait["pids"][name] = process.pid
                portrait["stacks"][name] = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()[25]
                portrait["processes"][name] = describe(process)
                if name == "raylet":
                    with contextlib.suppress(OSError):
                        portrait["metrics"] = read_metrics(process)
    logs = [path for path in Path(temp_dir).glob("session_2*/logs/**/*") if path.is_file()]
    portrait["logs"] = sorted({blur(path.name) for path in logs})
    texts = [(blur(path.name), path.read_text(errors="replace")) for path in logs]
    portrait["logs of gRPC's fork handlers"] = sorted({name for name, text in texts if "fork_posix" in text})
    portrait["stderr as a log"] = sorted(
        {name for name, text in texts if DAEMON_STDERR.fullmatch(name) and "INFO" in text}
    )
    portrait["logs with a traceback"] = sorted(
        {blur(f"{name}: {error}") for name, text in texts for error in TRACEBACK_END.findall(text)}
    )
    json.dump(portrait, sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
