"""An ended connection is freed without the garbage collector, over a real sshd."""

import gc
import weakref

import pytest

from sage_cluster.config.schema import SshConfig
from sage_cluster.ssh import kept_commands
from sage_cluster.ssh.connection import Target
from sage_cluster.ssh.handshake import open_connection
from tests.support.sshd import make_key, running_sshd
from tests.support.waiting import wait_for

pytestmark = pytest.mark.smoke
MARKER = "ready"
ANSWERS = ("sh", "-c", f"while echo {MARKER}; do read line || exit; done")


@pytest.fixture(scope="module", autouse=True)
def stopped_afterwards():
    """There is no cluster here, so none is stopped."""


@pytest.fixture
def connect(tmp_path, monkeypatch):
    monkeypatch.setattr(kept_commands, "ANSWER_SECONDS", 30.0)  # this machine may be busy
    with running_sshd(tmp_path / "sshd", [make_key(tmp_path / "host")]) as sshd:
        settings = SshConfig(
            user=sshd.user, key_path=str(sshd.key), known_hosts=str(tmp_path / "known_hosts"), host_keys="accept-new"
        )
        gc.disable()
        yield lambda: open_connection(Target("127.0.0.1", sshd.port), settings)
        gc.enable()


def run_a_command(connection):
    assert connection.run(["echo", "hello"], timeout=30).stdout == "hello\n"


def keep_a_command(connection):
    assert [bool(connection.ask_again(ANSWERS, MARKER)) for _ in range(2)] == [False, True]


def listen_to_a_stream(connection):
    connection.stream(ANSWERS, MARKER).listen(lambda: 1.0)


@pytest.mark.parametrize("end", ["close", "abort"])
@pytest.mark.parametrize("use", [run_a_command, keep_a_command, listen_to_a_stream])
def test_an_ended_connection_is_freed_at_once(connect, use, end):
    connection = connect()
    use(connection)
    parts = [weakref.ref(part) for part in (connection, connection._transport, connection._transport.packetizer)]
    getattr(connection, end)()
    del connection
    wait_for(lambda: not any(part() for part in parts))
    assert [part() for part in parts] == [None] * 3
