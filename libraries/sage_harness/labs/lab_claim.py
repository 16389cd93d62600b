"""Gives each of the processes of a parallel run a lab name that no other living process has."""

from __future__ import annotations

import errno
import hashlib
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count

from sage_lab.state import get_lab_directory

MAX_LAB_NAME_LENGTH = 32
_lifelong_claims = ExitStack()


def number_lab_name(prefix: str, number: int) -> str:
    suffix = f"-{number}"
    return prefix[: MAX_LAB_NAME_LENGTH - max(len(suffix), len("-00"))] + suffix


@contextmanager
def try_claim(name: str) -> Iterator[bool]:
    """Claim a lab's name during a ``with`` block. Yields False if the name is claimed already.

    The claim is an abstract socket's address: it leaves no file, and the kernel frees it if the process is killed.
    """
    digest = hashlib.sha256(os.fsencode(get_lab_directory(name))).hexdigest()
    with socket.socket(socket.AF_UNIX) as claim:
        try:
            claim.bind(f"\0sage-lab-{digest}")
            is_claimed = True
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            is_claimed = False
        yield is_claimed


def claim_free_lab_name(prefix: str) -> str:
    """Claim the free name with the lowest number until this process ends, and return it.

    The pool id of pabot cannot serve as the number: it counts round-robin, so two running suites can have the same.
    """
    names = (number_lab_name(prefix, number) for number in count())
    return next(name for name in names if _lifelong_claims.enter_context(try_claim(name)))
