"""Reverts SSHLibrary's global patch of paramiko, because it would also affect the cluster manager under test."""

from __future__ import annotations

import paramiko

ORIGINAL_START_CLIENT_ATTR = "_orig_start_client"
"""The attribute in which SSHLibrary (3.8) saves the Transport method that it replaces."""


class RestoreParamikoListener:
    """Removes SSHLibrary's 45-second banner timeout, which would override the cluster manager's connect_timeout."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        _restore_paramiko()

    def library_import(self, *_: object) -> None:
        _restore_paramiko()


def _restore_paramiko() -> None:
    if original_method := getattr(paramiko.Transport, ORIGINAL_START_CLIENT_ATTR, None):
        paramiko.Transport.start_client = original_method  # type: ignore[method-assign]
