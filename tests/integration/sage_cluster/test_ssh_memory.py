"""An ended connection is freed without the garbage collector, over a real sshd."""

import gc
import weakref

import pytest

from sage_cluster.ssh.handshake import open_connection
from tests.support.sshd import ANSWERS, MARKER, reachable_sshd
from tests.support.waiting import wait_for

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module", autouse=True)
def stopped_afterwards():
    """There is no cluster here, so none is stopped."""


@pytest.fixture
def connect(tmp_path):
    with reachable_sshd(tmp_path) as (target, settings):
        gc.disable()
        yield lambda: open_connection(target, settings)
        gc.enable()


def run_a_command(connection):
    assert connection.run(["echo", "hello"], timeout=30).stdout == "hello\n"


def close_a_stream(connection):
    connection.open_stream(ANSWERS, 30).close()


def listen_to_a_stream(connection):
    connection.start_stream(ANSWERS, MARKER).add_listener(lambda: 1.0)


@pytest.mark.parametrize("end", ["close", "abort"])
@pytest.mark.parametrize("use", [run_a_command, close_a_stream, listen_to_a_stream])
def test_an_ended_connection_is_freed_at_once(connect, use, end):
    connection = connect()
    use(connection)
    parts = [weakref.ref(part) for part in (connection, connection._transport, connection._transport.packetizer)]
    getattr(connection, end)()
    del connection
    wait_for(lambda: not any(part() for part in parts))
    assert [part() for part in parts] == [None] * 3
