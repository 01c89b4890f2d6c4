"""Heartbeats, cut-off nodes and subscriber counts, as a client sees them on real nodes."""

from __future__ import annotations

import socket
from contextlib import ExitStack

import pytest

from balsadb.util.address import parse_address


class Line:
    """A connection that sends inline commands and reads lines."""

    def __init__(self, stack: ExitStack, address: str) -> None:
        self._socket = stack.enter_context(socket.create_connection(parse_address(address), timeout=30))
        self._file = stack.enter_context(self._socket.makefile("rb"))

    def ask(self, command: str, lines: int = 1) -> bytes:
        """Send a command, and return the last of this many lines."""
        self._socket.sendall(command.encode() + b"\r\n")
        return [self.read() for _ in range(lines)][-1]

    def read(self) -> bytes:
        """Return the next line; empty once the node has closed the connection."""
        try:
            return self._file.readline().strip()
        except ConnectionResetError:
            return b""

    def read_past(self, heartbeat: bytes) -> bytes:
        while (line := self.read()) == heartbeat:
            pass
        return line


@pytest.mark.extra
def test_subscribers_count_everywhere_and_a_node_that_is_left_alone_sends_its_clients_away(cluster):
    with ExitStack() as stack:
        blocked, subscriber, plain_blocked, plain_subscriber = (
            Line(stack, cluster.servers[0]) for _ in range(4)
        )
        beats = [b"-" + line.ask("HEARTBEAT", 2) for line in (blocked, subscriber)]
        assert plain_blocked.ask("PING\r\nBLPOP jobs 0") == b"+PONG"
        assert blocked.ask("BLPOP jobs 0") == beats[0]
        if subscriber.ask("SUBSCRIBE news") == beats[1]:
            subscriber.read_past(beats[1])
        assert [subscriber.read() for _ in range(5)][-1] == plain_subscriber.ask("SUBSCRIBE news", 6) == b":1"
        publisher = Line(stack, cluster.servers[1])
        assert any(publisher.ask("PUBSUB NUMSUB news", 4) == b":2" for _ in range(10_000))
        assert publisher.ask("MULTI\r\nPUBSUB NUMSUB news\r\nPUBLISH news x\r\nEXEC", 9) == b":2"

        cluster.pause(2)
        cluster.pause(3)
        assert blocked.read_past(beats[0]).startswith(b"-CLUSTERDOWN this node is cut off")
        for line in subscriber, plain_subscriber, plain_blocked:
            while line.read():
                pass
        cluster.kill()
