"""Run a release's step before ``vagrant up``, on a host that is taken to be fit for virtual machines.

$PROGRAMS is the directory of the stand-in for ``virsh``.
"""

import os
import runpy

from sage_lab.doctor import vm
from sage_lab.machine import commands


class Fit(list):
    """Both a good finding, and a list without a bad one."""

    good = True


[search_path] = (name for name in vars(commands) if name.endswith("PATH"))
setattr(commands, search_path, f"{os.environ['PROGRAMS']}:{getattr(commands, search_path)}")
for name, check in list(vars(vm).items()):
    if callable(check) and check.__module__ == vm.__name__:
        setattr(vm, name, lambda *_: Fit())
runpy.run_module("sage_lab.cli.before_vagrant_up", run_name="__main__")
