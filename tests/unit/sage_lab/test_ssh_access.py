"""The lab's own way to a machine whose SSH server hangs."""

from __future__ import annotations

from pathlib import Path

import pytest

from sage_lab.errors import CommandTimeoutError
from sage_lab.providers import ssh_access
from sage_lab.providers.ssh_access import MachineSshClient, SshLoginSettings
from tests.support.hostile_ssh import HOST_KEY_PATH, hostile_server


def test_a_command_that_is_never_begun_ends_at_its_deadline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssh_access, "_LOCAL_TIMEOUT_MARGIN_SECONDS", 0.2)
    key, known = tmp_path / "key", tmp_path / "known_hosts"
    HOST_KEY_PATH.write_private_key_file(str(key))  # the server takes any
    with hostile_server("a command is never begun") as server:
        known.write_text(f"[127.0.0.1]:{server.port} {HOST_KEY_PATH.get_name()} {HOST_KEY_PATH.get_base64()}\n")
        access = MachineSshClient(SshLoginSettings("head", "127.0.0.1", server.port, "me", str(key), str(known)))
        try:
            with pytest.raises(CommandTimeoutError, match="the machine did not confirm it"):
                access.run(["true"], timeout=0.1)
        finally:
            access.close()
