"""Chooses between KVM and software emulation by booting a tiny test VM."""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import LabError
from sage_lab.machine import commands
from sage_lab.progress import ProgressCallback
from sage_lab.providers.vagrant import boot_sector, libvirt

TEST_VM_BOOT_TIMEOUT_SECONDS = 60.0
"""Seconds to wait for output from the test guest; long enough for KVM nested in software emulation."""
KVM_DEVICE = Path("/dev/kvm")
GRANT_KVM_ACCESS_COMMAND = f"sudo chgrp kvm {KVM_DEVICE} && sudo chmod 660 {KVM_DEVICE}"
QEMU_EXECUTABLE = "qemu-system-x86_64"
_RED_HAT_QEMU = Path("/usr/libexec/qemu-kvm")
"""The QEMU of RHEL and its clones, which is meant to be started by libvirt only."""
DRIVER_DISPLAY_NAMES = {"kvm": "KVM", "qemu": "software emulation"}
"""Maps each libvirt driver to the name shown in reports."""
_KVM_ERROR_MESSAGES = ("KVM internal error", "KVM: entry failed", "kvm run failed")
"""The KVM error messages after which QEMU pauses the guest instead of exiting."""
_BOOT_POLL_INTERVAL_SECONDS = 0.2
_TEST_VM_XML_TEMPLATE = """<domain type='{driver}'>
  <name>{name}</name><memory unit='MiB'>64</memory><on_reboot>destroy</on_reboot>
  <os><type arch='x86_64'>hvm</type></os>
  <devices>
    <disk type='file'><driver name='qemu' type='raw'/><source file='{disk}'/><target dev='vda' bus='virtio'/></disk>
    <serial type='file'><source path='{console}' append='on'/></serial>
    <controller type='usb' model='none'/><memballoon model='none'/>
  </devices>
</domain>"""


@dataclass(frozen=True)
class KvmCheckResult:
    """The result of a KVM check. ``message`` describes the outcome, and ``fix`` gives advice if the check failed."""

    passed: bool
    message: str
    fix: str = ""


def select_libvirt_driver(report: ProgressCallback) -> str:
    """Return the libvirt driver named by $SAGE_ACCELERATION, or detect one if the variable is not set.

    Raises LabError if KVM is requested but does not work.
    """
    requested_driver = os.environ.get("SAGE_ACCELERATION")
    if not requested_driver:
        return detect_libvirt_driver(report)
    if requested_driver not in DRIVER_DISPLAY_NAMES:
        raise LabError(
            f"SAGE_ACCELERATION is {requested_driver!r}",
            where="environment",
            fix=f"use {' or '.join(DRIVER_DISPLAY_NAMES)}",
        )
    if requested_driver == "kvm" and not (kvm_check := probe_kvm()).passed:
        raise LabError(
            f"SAGE_ACCELERATION is kvm, but KVM does not work: {kvm_check.message}",
            where=str(KVM_DEVICE),
            fix=kvm_check.fix,
        )
    return requested_driver


def detect_libvirt_driver(report: ProgressCallback) -> str:
    """Return ``kvm`` if a test guest boots with KVM. Otherwise warn and return ``qemu`` (software emulation)."""
    kvm_check = probe_kvm()
    if kvm_check.passed:
        return "kvm"
    report(f"warning: {kvm_check.message}; the machines use slow software emulation: docs/vms.md#without-kvm")
    return "qemu"


def is_kvm_root_only() -> bool:
    """Return whether only root can open /dev/kvm, which happens if udev has not set the device's permissions.

    With such permissions, libvirt can use KVM because it runs as root, but QEMU cannot because it runs as another user.
    The mismatch makes libvirt probe QEMU's features again for every operation, which costs about a minute per machine.
    """
    return KVM_DEVICE.is_char_device() and not KVM_DEVICE.stat().st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def probe_kvm() -> KvmCheckResult:
    """Check that KVM can boot a guest. The existence of /dev/kvm does not prove that KVM works."""
    if not KVM_DEVICE.exists():
        return KvmCheckResult(False, f"no {KVM_DEVICE}", "switch virtualisation on in the firmware, then: modprobe kvm")
    has_own_qemu = shutil.which(QEMU_EXECUTABLE, path=commands.SYSTEM_PATH) is not None
    if not has_own_qemu and not _RED_HAT_QEMU.exists():
        return KvmCheckResult(
            False,
            f"{KVM_DEVICE} exists, but cannot be tested without {QEMU_EXECUTABLE}",
            "apt-get install qemu-system-x86",
        )
    if has_own_qemu and os.access(KVM_DEVICE, os.R_OK | os.W_OK):
        has_booted, reason = try_boot_with_qemu("kvm")
    else:  # libvirt's QEMU may have access even though this user does not
        try:
            has_booted, reason = try_boot_with_libvirt("kvm")
        except LabError as error:
            return KvmCheckResult(
                False,
                f"this user may not open {KVM_DEVICE}, and libvirt started no KVM guest: {error.what.splitlines()[-1]}",
                GRANT_KVM_ACCESS_COMMAND
                if is_kvm_root_only()
                else f"check that libvirtd runs, that this user may use it, and that the group kvm "
                f"may open {KVM_DEVICE}",
            )
    return KvmCheckResult(
        has_booted,
        "a 64-bit test guest booted" if has_booted else f"a 64-bit test guest did not boot on KVM: {reason}",
        "use a machine that offers nested virtualisation, or the container lab",
    )


def try_boot_with_qemu(accelerator: str) -> tuple[bool, str]:
    """Boot a tiny test VM in QEMU with an accelerator such as ``kvm``. Returns (success, failure reason)."""
    with tempfile.TemporaryDirectory(prefix="sage-lab-") as directory:
        temp_directory = Path(directory)
        boot_sector.write_boot_disk_image(temp_directory / "disk.img")
        argv = [
            commands.find_program(QEMU_EXECUTABLE),
            "-accel",
            accelerator,
            "-cpu",
            "max",
            "-m",
            "64",
            "-nodefaults",
            "-no-reboot",
        ]
        argv += ["-display", "none", "-serial", "stdio", "-drive", "file=disk.img,format=raw,if=virtio"]
        console_log = temp_directory / "console"
        with console_log.open("wb") as output:
            qemu_process = subprocess.Popen(
                commands.wrap_with_parent_death_signal(argv),
                cwd=temp_directory,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        try:
            timed_out = wait_while(
                lambda: (
                    qemu_process.poll() is None
                    and not _find_console_line(console_log, boot_sector.BOOT_SUCCESS_MESSAGE, *_KVM_ERROR_MESSAGES)
                ),
                Deadline(TEST_VM_BOOT_TIMEOUT_SECONDS),
            )
        finally:
            qemu_process.kill()
            qemu_process.wait()
        last_line = console_log.read_text(errors="replace").strip().rpartition("\n")[2]
        reason = (
            _find_console_line(console_log, *_KVM_ERROR_MESSAGES)
            or last_line
            or f"{QEMU_EXECUTABLE} exited with status {qemu_process.returncode}"
        )
        return _determine_boot_result(console_log, timed_out=timed_out, failure_reason=reason)


def try_boot_with_libvirt(driver: str) -> tuple[bool, str]:
    """Boot a tiny test VM with the libvirt driver ``kvm`` or ``qemu``. Returns (success, failure reason).

    Raises LabError if libvirt does not start the VM.
    """
    # QEMU runs as a separate user, and AppArmor lets QEMU open only the files named in the domain's XML.
    with tempfile.TemporaryDirectory(prefix="sage-lab-", dir="/var/tmp") as directory:
        temp_directory = Path(directory)
        temp_directory.chmod(0o755)
        disk_image_path = temp_directory / "disk.img"
        console_log = temp_directory / "console"
        domain_xml_path = temp_directory / "guest.xml"
        boot_sector.write_boot_disk_image(disk_image_path)
        console_log.touch()
        domain_xml_path.write_text(
            _TEST_VM_XML_TEMPLATE.format(
                driver=driver, name=temp_directory.name, disk=disk_image_path, console=console_log
            )
        )
        with libvirt.transient_domain(temp_directory.name, domain_xml_path) as check_is_running:
            timed_out = wait_while(
                lambda: not _find_console_line(console_log, boot_sector.BOOT_SUCCESS_MESSAGE) and check_is_running(),
                Deadline(TEST_VM_BOOT_TIMEOUT_SECONDS),
                interval_seconds=_BOOT_POLL_INTERVAL_SECONDS,
            )
        return _determine_boot_result(
            console_log,
            timed_out=timed_out,
            failure_reason=f"it stopped, see {libvirt.QEMU_LOG_DIRECTORY / temp_directory.name}.log",
        )


def _determine_boot_result(console_log: Path, *, timed_out: bool, failure_reason: str) -> tuple[bool, str]:
    if _find_console_line(console_log, boot_sector.BOOT_SUCCESS_MESSAGE):
        return True, ""
    return False, f"it printed nothing for {TEST_VM_BOOT_TIMEOUT_SECONDS:g} s" if timed_out else failure_reason


def _find_console_line(console_log: Path, *search_strings: str) -> str:
    """Return the first line of a console log that contains one of ``search_strings``, or an empty string."""
    lines = console_log.read_text(errors="replace").splitlines()
    return next((line for line in lines if any(text in line for text in search_strings)), "")


def search_command_output(argv: Sequence[str], text: str, *, timeout: float = 20.0) -> tuple[bool, str]:
    """Run a command and search its output for ``text``.

    Returns (True, the first matching line) if the text is found, and (False, the last line) otherwise.
    """
    # Without HOME, Vagrant uses the login user's home even under sudo, and root's files there would lock that user out.
    environment = {
        "HOME": str(Path.home()),
        **{name: value for name, value in os.environ.items() if name == "VAGRANT_HOME"},
    }
    try:
        result = commands.run_unchecked(argv, timeout=timeout, environment=environment)
    except LabError as error:
        return False, error.what
    lines = [line.strip() for line in (result.stdout + result.stderr).splitlines() if line.strip()]
    for line in lines:
        if text in line:
            return True, line
    return False, lines[-1] if lines else f"{argv[0]} had no output, exit status {result.returncode}"
