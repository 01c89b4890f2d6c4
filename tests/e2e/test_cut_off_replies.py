"""A streamed reply that is cut off ends its connection, and is no unexpected error."""

from __future__ import annotations

import contextlib
import socket

import pytest

from balsadb.testing import LocalCluster, LocalNode
from balsadb.util.address import parse_address
from e2e.load import call
from kit.waiting import wait_until

pytestmark = pytest.mark.long

ELEMENTS, ELEMENT = 150_000, b"x" * 60
PATIENCE_SECONDS = 60
SETTINGS = {"snapshot-log-bytes": "4MiB", "election-timeout-ms": 3000, "request-timeout-ms": 60_000}


def fill(node: LocalNode) -> None:
    for _ in range(ELEMENTS // 10_000):
        assert isinstance(call(node, b"RPUSH", b"list", *[ELEMENT] * 10_000), int)


def begin_reading(node: LocalNode) -> socket.socket:
    reader = socket.create_connection(parse_address(node.client_address), PATIENCE_SECONDS)
    reader.sendall(b"LRANGE list 0 -1\r\n")
    assert reader.recv(9, socket.MSG_WAITALL) == b"*%d\r\n" % ELEMENTS
    return reader


def test_a_snapshot_replaces_the_state_in_the_middle_of_a_reply():
    with LocalCluster(3, settings=SETTINGS) as cluster:
        leader = cluster.nodes[cluster.wait_leader()]
        follower = cluster.nodes[leader.id % 3 + 1]
        fill(leader)
        with begin_reading(follower) as reader:
            cluster.pause(follower.id)
            for _ in range(40):  # more than the log and the connection to the follower hold
                call(leader, b"SET", b"large", bytes(2**20))
            cluster.resume(follower.id)
            old = follower.data_dir / "group-0/state/1"
            wait_until(lambda: not old.exists(), PATIENCE_SECONDS, "the removal of the old state")
            received = 0
            with contextlib.suppress(ConnectionResetError):
                while data := reader.recv(2**20):
                    received += len(data)
        assert received < ELEMENTS * len(ELEMENT)
        log = follower.log_path.read_text()
        assert "event=unexpected" not in log
        assert "a snapshot has replaced the state" in log
        assert call(follower, b"LLEN", b"list") == ELEMENTS
