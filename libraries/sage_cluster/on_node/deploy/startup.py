"""Generates the module that makes a release's site directory behave like an installed environment.

The directory is on Ray's PYTHONPATH, where Python reads no .pth files, and where it would hide the packages of a job's
own runtime environment. Python imports ``sitecustomize`` from there when it starts, and that module corrects both.
"""

from __future__ import annotations

import os

STARTUP_PATH = "site/sitecustomize.py"
STARTUP_PROGRAM = """# Written by a deployment of sage-cluster.
def _start(node_prefix, own_source):
    import os, site, sys
    from importlib.machinery import PathFinder

    release = os.path.dirname(os.path.abspath(__file__))
    # A pinned application has its raylet's release on the path too, and must import nothing from it.
    releases = os.path.dirname(os.path.dirname(os.path.dirname(release))) + "/releases"
    others = [path for path in sys.path if path != release and os.path.dirname(os.path.dirname(path)) == releases]
    sys.path[:] = before = [path for path in sys.path if path not in others]
    position = next((index for index, path in enumerate(before) if os.path.abspath(path) == release), len(before))
    site.addsitedir(release)
    added = [path for path in sys.path if path not in before]
    subdirectory = "lib/python%d.%d/site-packages" % sys.version_info[:2]
    job_site, node_site = os.path.join(sys.prefix, subdirectory), os.path.join(node_prefix, subdirectory)
    # Ray makes a job's environment below runtime_resources. Another one without a Ray is not the node's, either.
    is_job = "/runtime_resources/" in sys.prefix or (
        sys.prefix not in (sys.base_prefix, node_prefix) and not os.path.isdir(job_site + "/ray")
    )
    first = [path for path in before[position:] if is_job and (path + "/").startswith(job_site + "/")]
    rest = [path for path in before[position + 1 :] if path not in first]
    sys.path[:] = [*before[:position], *first, *before[position : position + 1], *added, *rest]

    if first:
        # Ray copies a node's virtual environment for a job. The release still replaces what was only copied.
        def get_mtime(directory, name):
            path = os.path.join(directory, name, "RECORD")
            return os.path.isfile(path) and os.stat(path).st_mtime_ns

        deployed = {name.partition("-")[0].lower() for name in os.listdir(release) if name.endswith(".dist-info")}
        modules = set()
        for name in os.listdir(job_site):
            is_deployed = name.partition("-")[0].lower() in deployed
            if is_deployed and 0 < get_mtime(job_site, name) == get_mtime(node_site, name):
                with open(os.path.join(job_site, name, "RECORD"), encoding="utf-8") as record:
                    modules |= {line.partition("/")[0].partition(".")[0] for line in record}

        class ReleaseFinder:
            @staticmethod
            def find_spec(name, path=None, target=None):
                spec = PathFinder.find_spec(name, [release]) if name in modules else None
                return spec if spec and spec.loader else None

        sys.meta_path.insert(0, ReleaseFinder)

    if own_source:
        exec(compile(own_source, __file__, "exec"), globals())
    elif hidden := PathFinder.find_spec("sitecustomize", before[position + 1 :]):
        from importlib.util import module_from_spec

        sys.modules["sitecustomize"] = module = module_from_spec(hidden)
        hidden.loader.exec_module(module)


"""


def generate_startup_module(python: str, own_source: bytes) -> bytes:
    """Return the module for a node's Python. It runs ``own_source``, or else the ``sitecustomize`` that it hides."""
    return f"{STARTUP_PROGRAM}_start({os.path.dirname(os.path.dirname(python))!r}, {own_source!r})\n".encode()
