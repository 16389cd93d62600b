"""Many nodes behind one sshd, with the limits that OpenSSH ships."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from paramiko import Message
from paramiko.common import cMSG_CHANNEL_EOF

from sage_cli.node_call.packer import encode_message
from sage_cluster.config.schema import SshConfig
from sage_cluster.errors import ConnectionLostError, SshError
from sage_cluster.ssh.connection import CommandResult, Target
from sage_cluster.ssh.pool import SshPool, map_in_parallel
from sage_cluster.ssh.proof import quote_output, run_with_proof
from tests.support.sshd import ANSWERS, MARKER, make_key, reachable_sshd, running_sshd
from tests.support.waiting import wait_for

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module", autouse=True)
def stopped_afterwards() -> None:
    """There is no cluster here, so none is stopped."""


@pytest.fixture
def small_sshd(tmp_path: Path) -> Iterator[tuple[Target, SshPool]]:
    """It allows two sessions on a connection."""
    with running_sshd(tmp_path / "sshd", [make_key(tmp_path / "host")], "MaxSessions 2") as sshd:
        settings = SshConfig(
            user=sshd.user, key_path=str(sshd.key), known_hosts=str(tmp_path / "known_hosts"), host_keys="accept-new"
        )
        with SshPool(lambda: settings) as pool:
            yield Target("127.0.0.1", sshd.port), pool


def test_commands_wait_for_each_other_where_few_sessions_are_allowed(small_sshd: tuple[Target, SshPool]) -> None:
    target, pool = small_sshd
    first = pool.get_connection(target)
    answers = map_in_parallel(range(12), lambda number: pool.run(target, ["echo", str(number)], timeout=60).stdout, 12)
    assert [answer for _, answer in answers] == [f"{number}\n" for number in range(12)]
    assert pool.get_connection(target) is first


def test_an_end_of_input_that_comes_after_the_commands_end_breaks_no_connection(small_sshd):
    target, pool = small_sshd
    connection = pool.get_connection(target)
    channel = connection._transport.open_session()
    end_of_input = Message()  # paramiko makes it while the channel is open, and sends it when its thread runs again
    end_of_input.add_byte(cMSG_CHANNEL_EOF).add_int(channel.remote_chanid)
    channel.exec_command("true")
    wait_for(lambda: connection._transport._channels.get(channel.chanid), None)
    connection._transport.global_request("keepalive@openssh.com")  # sshd has freed the channel by then
    connection._transport._send_user_message(end_of_input)
    assert connection.run(["cat"], timeout=60, stdin="the id is used again").stdout == "the id is used again"


def test_a_connection_that_breaks_is_the_error_of_every_command_on_it(small_sshd: tuple[Target, SshPool]) -> None:
    """Of one that a signal ended paramiko says the same."""
    target, pool = small_sshd

    def run(both_run: threading.Barrier) -> CommandResult:
        command = ["sh", "-c", "echo; exec sleep 60"]
        return pool.run(target, command, timeout=60, on_output=lambda _: both_run.wait())

    for _ in range(20):
        both_run = threading.Barrier(2, threading.Timer(0.1, pool.get_connection(target).abort).start)
        answers = map_in_parallel([both_run] * 2, run, 2)
        assert [type(answer) for _, answer in answers] == [ConnectionLostError] * 2
    assert pool.run(target, ["sh", "-c", "kill -9 $$"], timeout=60).returncode == -1


@pytest.mark.parametrize("count", [50, 200])
def test_many_nodes_behind_one_sshd_are_all_reached_whatever_it_drops(tmp_path: Path, count: int) -> None:
    """As through a jump host, or on one machine: sshd drops logins at random, and allows one session at a time."""
    limits = ("MaxStartups 10:30:100", "MaxSessions 1")
    with running_sshd(tmp_path / "sshd", [make_key(tmp_path / "host")], *limits) as sshd:
        settings = SshConfig(
            user=sshd.user, key_path=str(sshd.key), known_hosts=str(tmp_path / "known_hosts"), host_keys="accept-new"
        )
        nodes = [Target("127.0.0.1", sshd.port, node=f"worker-{number}") for number in range(count)]
        with SshPool(lambda: settings) as pool:
            answers = map_in_parallel(nodes, lambda node: pool.get_connection(node).is_open, 50)
            assert [answer for _, answer in answers] == [True] * count
            # One after another on a kept connection, as a manager works on a node.
            for _ in range(2):
                assert pool.run(nodes[0], ["echo", "hello"], timeout=60).stdout == "hello\n"


def test_a_command_runs_beside_a_stream_where_one_session_is_allowed(tmp_path):
    with reachable_sshd(tmp_path, "MaxSessions 1") as (target, settings), SshPool(lambda: settings) as pool:
        stream = pool.start_stream(target, ANSWERS, MARKER)
        first_answer = stream.read_lines(10)
        assert pool.run(target, ["echo", "beside"]).stdout == "beside\n"
        stream.send("\n")
        assert stream.read_lines(10) == first_answer


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("MaxSessions 0", "MaxSessions"),
        ("ForceCommand true", "(?s)status 0 before the command began.*ForceCommand"),
        ('ForceCommand echo "$SSH_ORIGINAL_COMMAND"', "before the command began"),
        ("ForceCommand echo Password change required but no TTY available. >&2; false", "password has expired"),
        ("ForceCommand kill -9 $$", "ChannelTimeout"),
        ("Ciphers chacha20-poly1305@openssh.com", "no algorithm"),
    ],
)
def test_a_server_that_runs_no_command_is_explained(tmp_path, setting, message):
    with (
        reachable_sshd(tmp_path, setting) as (target, settings),
        SshPool(lambda: settings) as pool,
        pytest.raises(SshError, match=message),
    ):
        run_with_proof(pool, target, ["true"])


def test_a_forced_command_that_runs_ours_works_and_its_output_is_dropped(tmp_path):
    forced = 'ForceCommand printf welcome; eval "$SSH_ORIGINAL_COMMAND"'
    with reachable_sshd(tmp_path, forced) as (target, settings), SshPool(lambda: settings) as pool:
        result = run_with_proof(pool, target, ["sh", "-c", "echo ours; exit 3"])
    assert (result.stdout, result.returncode) == ("ours\n", 3)


@pytest.mark.parametrize(("key_count", "message"), [(3, "too many refused keys"), (1, "setup-ssh")])
def test_more_keys_than_sshd_tries_are_named(tmp_path, monkeypatch, key_count, message):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    (tmp_path / ".ssh").mkdir()
    keys = [make_key(tmp_path / f"key{number}") for number in range(key_count)]
    (tmp_path / ".ssh/config").write_text("".join(f"IdentityFile {key}\n" for key in keys))
    with (
        reachable_sshd(tmp_path, "MaxAuthTries 3") as (target, settings),
        SshPool(lambda: settings.model_copy(update={"key_path": None})) as pool,
        pytest.raises(SshError, match=message),
    ):
        pool.get_connection(target)


def test_forbidden_forwarding_is_named(tmp_path):
    with (
        reachable_sshd(tmp_path, "AllowTcpForwarding no") as (target, settings),
        SshPool(lambda: settings) as pool,
        pytest.raises(SshError, match="does not allow forwarding"),
    ):
        pool.get_connection(target).open_forwarded_channel("127.0.0.1", target.port)


@pytest.mark.parametrize("shell", ["sh", "bash", "zsh", "fish", "tcsh"])
@pytest.mark.parametrize("value", ["plain", "it's `x", "$(touch ran)"])
def test_a_shell_that_takes_over_neither_runs_nor_shows_the_request(tmp_path, shell, value):
    request = encode_message({"env": {"KEY": "marked-env", "OTHER": value}}) + "marked-token\n"
    forced = f"ForceCommand cd {tmp_path} && exec {shell}"
    with reachable_sshd(tmp_path, forced) as (target, settings), SshPool(lambda: settings) as pool:
        result = pool.run(target, ["true"], stdin=request)
    assert "marked" not in quote_output(result)
    assert not (tmp_path / "ran").exists()
