# ruff: noqa: SIM905 - lists of words read best as text
"""The seccomp profile of container nodes.

The profile blocks system calls that access kernel state outside the container. Docker blocks them by default too:
https://docs.docker.com/engine/security/seccomp/#significant-syscalls-blocked-by-the-default-profile
"""

from __future__ import annotations

import errno
import platform
from pathlib import Path
from typing import Any

from sage_lab.machine.kernel import CLONE_NEWUSER

DENIED_SYSCALLS = """
    add_key keyctl request_key
    bpf io_uring_enter io_uring_register io_uring_setup lookup_dcookie perf_event_open userfaultfd
""".split()
"""The system calls that nodes may not use.

The keyring calls are denied because keyrings are per UID, so root on a node would share the keyring of the host's root.
The other calls can be used to inspect the kernel.
"""
ABIS_BY_ARCHITECTURE = {
    "x86_64": ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
    "aarch64": ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
}
"""The ABIs that each host architecture can run. System call numbers differ between them."""
SECCOMP_ACTIONS_FILE = Path("/proc/sys/kernel/seccomp/actions_avail")


def build_profile() -> dict[str, Any]:
    """Return a node's seccomp profile in OCI format, or an empty dict if the kernel does not support seccomp."""
    if not SECCOMP_ACTIONS_FILE.exists():
        return {}
    # In a new user namespace, a process would regain the capabilities that the node's root was denied.
    clone_newuser_condition = {
        "index": 0,
        "value": CLONE_NEWUSER,
        "valueTwo": CLONE_NEWUSER,
        "op": "SCMP_CMP_MASKED_EQ",
    }
    return {
        "defaultAction": "SCMP_ACT_ALLOW",
        "architectures": ABIS_BY_ARCHITECTURE.get(platform.machine(), []),
        "syscalls": [
            _make_deny_rule(DENIED_SYSCALLS, errno.EPERM),
            {**_make_deny_rule(["clone", "unshare"], errno.EPERM), "args": [clone_newuser_condition]},
            # seccomp cannot inspect clone3's flags. ENOSYS makes programs fall back to clone.
            _make_deny_rule(["clone3"], errno.ENOSYS),
        ],
    }


def _make_deny_rule(syscall_names: list[str], error_number: int) -> dict[str, Any]:
    return {"names": syscall_names, "action": "SCMP_ACT_ERRNO", "errnoRet": error_number}
