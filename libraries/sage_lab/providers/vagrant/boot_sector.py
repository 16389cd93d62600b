"""Create a tiny boot disk that tests whether a hypervisor can run a 64-bit kernel. No kernel image is needed.

Some nested hypervisors offer /dev/kvm but emulate the guest's privileged instructions. Their guests can run a BIOS and
enter 64-bit mode, but fail on software interrupts, which Linux raises early in its boot. The disk's boot sector
therefore prints its success message only after it has handled a software interrupt.
"""

from __future__ import annotations

from pathlib import Path

BOOT_SUCCESS_MESSAGE = "sage-lab: booted"
"""The line that the guest writes to its first serial port."""

_DISK_IMAGE_SIZE_BYTES = 1024 * 1024
"""The size of the disk image. The BIOS cannot read a disk that is smaller than one cylinder."""
_BOOT_SIGNATURE = b"\x55\xaa"
_MACHINE_CODE_HEX = (
    # 0x7c00, real mode. Clear 0x1000 to 0x4fff, for three page tables and the interrupt table.
    "fa fc",  # cli; cld
    "31c0 8ed8 8ec0",  # xor ax, ax; mov ds, ax; mov es, ax
    "bf0010 b90040 f3aa",  # mov di, 0x1000; mov cx, 0x4000; rep stosb
    # Map the first 2 MiB to themselves.
    "c70600100320",  # mov word [0x1000], 0x2003
    "c70600200330",  # mov word [0x2000], 0x3003
    "c606003083",  # mov byte [0x3000], 0x83
    # The gate of interrupt 3.
    "c70630407c7c",  # mov word [0x4030], 0x7c7c
    "66c70632400800008e",  # mov dword [0x4032], 0x8e000008
    "0f0116937c 0f011e997c",  # lgdt [0x7c93]; lidt [0x7c99]
    # Enter long mode.
    "66b820000000 0f22e0",  # mov eax, PAE; mov cr4, eax
    "b80010 0f22d8",  # mov ax, 0x1000; mov cr3, eax
    "66b9800000c0 0f32 80cc01 0f30",  # mov ecx, EFER; rdmsr; or ah, LME >> 8; wrmsr
    "66b811000080 0f22c0",  # mov eax, PG | ET | PE; mov cr0, eax
    "ea647c0800",  # jmp 8:0x7c64
    # 0x7c64, long mode.
    "bc007c0000 31c0 8ed0",  # mov esp, 0x7c00; xor eax, eax; mov ss, eax
    "66baf803",  # mov dx, COM1
    "cc",  # int3
    f"b9{len(BOOT_SUCCESS_MESSAGE) + 1:02x}000000 f36e",  # mov ecx, LENGTH; rep outsb
    "f4 ebfd",  # hlt, forever
    # 0x7c7c, the handler of interrupt 3. Only this handler sets the message's address.
    "be9f7c0000 48cf",  # mov esi, 0x7c9f; iretq
    # 0x7c83, the segment descriptors: none, and 64-bit code.
    "0000000000000000 00000000009a2000",
    # 0x7c93 and 0x7c99, limit and address of the descriptors and of the interrupt table. The message follows.
    "0f00837c0000 3f0000400000",
)


def write_boot_disk_image(path: Path) -> None:
    """Write the bootable test disk as a raw image, and make it readable for the user that runs QEMU."""
    sector = (bytes.fromhex(" ".join(_MACHINE_CODE_HEX)) + f"{BOOT_SUCCESS_MESSAGE}\n".encode()).ljust(
        510, b"\0"
    ) + _BOOT_SIGNATURE
    path.write_bytes(sector.ljust(_DISK_IMAGE_SIZE_BYTES, b"\0"))
    path.chmod(0o644)
