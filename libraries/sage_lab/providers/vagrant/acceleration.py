"""Whether KVM boots a guest here, else software emulation."""

from __future__ import annotations

import os
import shutil
import stat
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from sage_lab.errors import LabError
from sage_lab.machine import commands
from sage_lab.progress import Report
from sage_lab.providers.uml.kernel import box_directory
from sage_lab.providers.vagrant import libvirt
from sage_lab.waiting import Deadline, wait_while

BOOT_DEADLINE = 30.0
KVM = Path("/dev/kvm")
QEMU = "qemu-system-x86_64"
NAMES = {"kvm": "KVM", "qemu": "software emulation"}
"""libvirt's drivers, and what a report calls them."""
_BOOTED = "Linux version"
_ARGUMENTS = "console=ttyS0 panic=-1"
_GUEST = """<domain type='{driver}'>
  <name>{name}</name><memory unit='MiB'>256</memory><on_reboot>destroy</on_reboot>
  <os><type arch='x86_64'>hvm</type><kernel>{place}/kernel</kernel><cmdline>{arguments}</cmdline></os>
  <devices><serial type='file'><source path='{place}/console' append='on'/></serial></devices>
</domain>"""


@dataclass(frozen=True)
class Attempt:
    """Whether it worked, the result, and the fix."""

    good: bool
    found: str
    fix: str = ""


def requested_acceleration(report: Report) -> str:
    """What SAGE_ACCELERATION asks for, else `acceleration`. Raises LabError when that is KVM and it does not work."""
    wanted = os.environ.get("SAGE_ACCELERATION")
    if not wanted:
        return acceleration(report)
    if wanted not in NAMES:
        raise LabError(f"SAGE_ACCELERATION is {wanted!r}", where="environment", fix=f"use {' or '.join(NAMES)}")
    # Without a kernel to try, the machines themselves show it.
    if wanted == "kvm" and (kernels() or not KVM.exists()) and not (found := try_kvm(kernels())).good:
        raise LabError(f"SAGE_ACCELERATION is kvm, but KVM does not work: {found.found}", where=str(KVM), fix=found.fix)
    return wanted


def acceleration(report: Report) -> str:
    """``kvm`` when a guest really boots on it, else ``qemu``, software emulation, with a warning to ``report``."""
    found = try_kvm(kernels())
    if found.good:
        return "kvm"
    report(f"warning: {found.found}; the machines use slow software emulation: docs/labs.md#virtual-machines")
    return "qemu"


def is_kvm_closed_to_qemu() -> bool:
    """Whether only root may open /dev/kvm, as where udev has not set it up.

    libvirt then finds KVM, but its QEMU user cannot use it, so it probes QEMU again at every step: a minute for each
    machine.
    """
    return KVM.is_char_device() and not KVM.stat().st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def try_kvm(images: Sequence[Path]) -> Attempt:
    """Whether KVM really boots a guest: /dev/kvm may be there and not work."""
    if not KVM.exists():
        return Attempt(False, f"no {KVM}", "switch virtualisation on in the firmware, then: modprobe kvm")
    if shutil.which(QEMU, path=commands.PATH) is None:
        return Attempt(
            False,
            f"{KVM} is there; not tried, without {QEMU}",
            "apt-get install qemu-system-x86 linux-image-amd64",
        )
    if not images:
        return Attempt(
            False,
            f"{KVM} is there; not tried, without a kernel image",
            "apt-get install linux-image-amd64",
        )
    if os.access(KVM, os.R_OK | os.W_OK):
        argv = [QEMU, "-accel", "kvm", "-cpu", "host", "-m", "256", "-nodefaults", "-nographic", "-no-reboot"]
        argv += ["-serial", "stdio", "-kernel", str(images[0]), "-append", _ARGUMENTS]
        good, found = prints(argv, _BOOTED, timeout=BOOT_DEADLINE)
    else:  # libvirt's QEMU may open it where this user may not
        good, found = boots_by_libvirt(images[0], "kvm")
    return Attempt(
        good,
        f"a guest booted {images[0].name}" if good else f"a guest did not boot {images[0].name}: {found}",
        "use a machine that offers nested virtualisation, or the container lab",
    )


def boots_by_libvirt(image: Path, driver: str) -> tuple[bool, str]:
    """Whether libvirt boots a guest with this kernel and this driver, and otherwise why not."""
    with tempfile.TemporaryDirectory(prefix="sage-lab-", dir="/var/tmp") as directory:
        place = Path(directory)
        place.chmod(0o755)  # QEMU runs as a user of its own
        shutil.copyfile(image, place / "kernel")
        (place / "kernel").chmod(0o644)
        (place / "console").touch()
        (place / "guest.xml").write_text(
            _GUEST.format(driver=driver, name=place.name, place=place, arguments=_ARGUMENTS)
        )
        try:
            with libvirt.transient_domain(place.name, place / "guest.xml"):
                is_silent = wait_while(
                    lambda: _BOOTED.encode() not in (place / "console").read_bytes(), Deadline(BOOT_DEADLINE)
                )
        except LabError as error:
            return False, error.what.splitlines()[-1]
    return not is_silent, f"it printed nothing for {BOOT_DEADLINE:g} s" if is_silent else ""


def kernels(directory: Path = Path("/boot")) -> list[Path]:
    """The kernel images that this process can read: that of the project's box, then the newest name first."""
    images = [*box_directory().glob("vmlinuz"), *sorted(directory.glob("vmlinuz*"), reverse=True)]
    return [path for path in images if os.access(path, os.R_OK)]


def prints(argv: Sequence[str], text: str, *, timeout: float = 20.0) -> tuple[bool, str]:
    """Whether the command's output contains the text, and a line of it to show."""
    # Without HOME Vagrant takes that of who logged in, also under sudo: files of root there would lock them out.
    own = {"HOME": str(Path.home()), **{name: value for name, value in os.environ.items() if name == "VAGRANT_HOME"}}
    try:
        ended = commands.try_run(argv, timeout=timeout, environment=own)
    except LabError as error:
        return False, error.what
    lines = [line.strip() for line in (ended.stdout + ended.stderr).splitlines() if line.strip()]
    for line in lines:
        if text in line:
            return True, line
    return False, lines[-1] if lines else f"{argv[0]} had no output, exit status {ended.returncode}"
