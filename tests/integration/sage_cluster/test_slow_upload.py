"""An upload waits for a node that reads slowly, but only while the node shows that it is alive."""

from contextlib import closing

import pytest

from sage_cli.waiting import Deadline
from sage_cluster.errors import ConnectionLostError
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.ssh.pool import SshPool
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

SIZE = 8 << 20  # more than the SSH window
HEARTBEATS = "for _ in $(seq 15); do echo alive; sleep 0.2; done"


@pytest.fixture
def upload(cluster_manager):
    config = cluster_manager.config.load()
    target = get_head_node(config).target

    def run(before_reading, seconds, max_silence=1):
        argv = ["sh", "-c", f"echo alive; {before_reading}; head -c {SIZE} | wc -c"]
        with SshPool(lambda: config.ssh) as pool, closing(pool.start_stream(target, argv, "alive")) as stream:
            pool.get_connection(target).answer_timeout = 1
            stream.upload(bytes(SIZE), Deadline(seconds), max_silence)
            wait_for(lambda: str(SIZE) in stream.read_lines(1), True, 20)

    return run


def test_a_node_that_sends_heartbeats_gets_everything(upload):
    upload(HEARTBEATS, 60)


def test_a_node_may_stall_for_longer_than_the_connect_timeout(upload):
    upload("sleep 3", 60, max_silence=30)


@pytest.mark.parametrize(("before_reading", "seconds"), [("sleep 3", 60), (HEARTBEATS, 0)], ids=["silent", "too late"])
def test_the_wait_is_limited(upload, before_reading, seconds):
    with pytest.raises(ConnectionLostError):
        upload(before_reading, seconds)
