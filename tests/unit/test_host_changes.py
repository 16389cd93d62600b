"""The comparison of a host before and after the README's first command, against the manual's list."""

import pytest
from scripts.guest import host_changes

LISTED = host_changes.read_listed(host_changes.MANUAL.read_text())


def list_unlisted(kind, before, after):
    changes = host_changes.list_changes({kind: before}, {kind: after})
    return [change.name for change in changes if not host_changes.is_listed(change, LISTED)]


@pytest.mark.parametrize(
    ("kind", "name", "before", "after"),
    [
        ("port", "tcp 22", None, "listening"),
        ("unit", "ssh.service", None, "enabled"),
        ("unit", "sshd-vsock.socket", None, "enabled"),
        ("unit", "cron.service", "enabled", None),
        ("service", "sshd-unix-local.socket", None, "running"),
        ("user", "sage", None, "1001 /bin/bash"),
        ("setting", "net.ipv4.ip_forward", "0", "1"),
        ("file", "/usr/sbin/policy-rc.d", None, "-rwxr-xr-x"),
        ("file", "/var/lib/sage-lab-copy", None, "drwxr-xr-x"),
        ("file", "/etc/hosts", "1", "2"),
    ],
)
def test_a_change_that_the_manual_does_not_list_is_found(kind, name, before, after):
    assert list_unlisted(kind, *({name: value} if value else {} for value in (before, after))) == [name]


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        ("package", "openssh-server", "installed"),
        ("user", "sshd", "990 /usr/sbin/nologin"),
        ("unit", "sshd-vsock.socket", "masked"),
        ("file", "/etc/ssh/sshd_config", "-rw-r--r--"),
        ("module", "nf_tables", "loaded"),
    ],
)
def test_a_listed_change_is_accepted(kind, name, value):
    assert list_unlisted(kind, {}, {name: value}) == []
