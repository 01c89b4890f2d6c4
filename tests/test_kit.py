"""The kit fails when it should, and does to the traffic what it says."""

import select
import signal
import socket
import sys

import pytest

from balsadb.util.address import parse_address
from kit.relay import Relay
from kit.waiting import TimedOut, comes_true, wait_until
from kit.workers import Worker, noted_runs


def test_a_wait_returns_the_first_true_result():
    assert wait_until(iter([None, 0, "found"]).__next__, every=0) == "found"


def test_a_wait_fails_at_its_deadline_and_names_the_last_error():
    assert not comes_true(list, 0.01, every=0)
    with pytest.raises(TimedOut, match="a key") as raised:
        wait_until({}.popitem, 0.01, "a key", every=0, despite=KeyError)
    assert isinstance(raised.value.__cause__, KeyError)


def test_a_wait_hides_no_other_error():
    with pytest.raises(KeyError):
        wait_until({}.popitem)
    with pytest.raises(TimedOut):
        comes_true(lambda: wait_until(list, 0), 60)


@pytest.fixture
def relayed():
    """A relay, and the two ends of a connection through it."""
    with (
        socket.create_server(("127.0.0.1", 0)) as target,
        Relay("{}:{}".format(*target.getsockname())) as relay,
        socket.create_connection(parse_address(relay.address), 60) as client,
        target.accept()[0] as server,
    ):
        client.sendall(b"first")
        assert server.recv(9) == b"first"
        yield relay, client, server


def is_silent(connection):
    return not select.select([connection], [], [], 0.03)[0]


def test_a_cut_relay_holds_data_and_a_half_close_until_it_is_healed(relayed):
    relay, client, server = relayed
    relay.cut()
    client.sendall(b"request")
    client.shutdown(socket.SHUT_WR)
    assert is_silent(server)
    relay.heal()
    assert (server.recv(9), server.recv(9)) == (b"request", b"")
    server.sendall(b"reply")
    assert client.recv(9) == b"reply"


def test_a_reset_loses_what_was_held(relayed):
    relay, client, server = relayed
    relay.cut()
    client.sendall(b"request")
    relay.reset()
    relay.heal()
    assert server.recv(9) == b""


def test_a_client_learns_of_the_targets_end_only_once_the_relay_is_healed(relayed):
    relay, client, server = relayed
    relay.cut_and_tell_target()
    assert server.recv(9) == b""
    assert is_silent(client)
    relay.heal()
    assert client.recv(9) == b""


@pytest.mark.slow
def test_a_worker_that_has_exited_is_revived_and_ends_with_its_block(tmp_path):
    program = """
from kit.workers import note_run, noted_runs
note_run("runs", "started")
if len(noted_runs("runs")) == 1:
    raise SystemExit("last words")
input()
"""
    with Worker([sys.executable, "-c", program], tmp_path / "log", cwd=tmp_path) as worker:
        assert wait_until(worker.revive) == "last words"
        wait_until(lambda: noted_runs(tmp_path / "runs") == ["started"] * 2)
        assert (worker.revive(), worker.restarts) == (None, 1)
    assert worker.status == -signal.SIGKILL
