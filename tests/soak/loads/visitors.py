"""Clients that come and go."""

from __future__ import annotations

import contextlib
import socket
import struct

import hiredis

import balsadb.redis
from balsadb import BlockingClerk
from balsadb.util.address import parse_address
from soak.deployment import PATIENCE_SECONDS
from soak.loads.load import Load, plain_client
from soak.loads.long_reads import READS
from soak.results import expect

KEY = "visits"


class Visitors(Load):
    """Each connects, increments a counter in a new session, and leaves."""

    rate = 1.5
    _visits = 0

    def step(self) -> None:
        before = self._visits
        (visit,) = self.random.choices([self._by_clerk, self._by_redis_py, self._by_proxy], [4, 1, 4])
        with self.timed():
            self._visits = visit()
        expect(self._visits, before + 1, "the number of visits")
        self.checked += 1

    def _by_clerk(self) -> int:
        with BlockingClerk(self.deployment.cluster.servers, timeout=PATIENCE_SECONDS) as clerk:
            return clerk.increment(KEY)

    def _by_redis_py(self) -> int:
        """Close a long session. It would never expire here, since each election restarts its TTL."""
        url = self.deployment.failover_url
        with balsadb.redis.Redis.from_url(url, socket_timeout=PATIENCE_SECONDS) as client:
            return client.incr(KEY)

    def _by_proxy(self) -> int:
        """Have a name, and so a dedicated connection."""
        with plain_client(self.deployment.proxy_address, client_name=f"visitor-{self._visits}") as client:
            return client.incr(KEY)


class Quitters(Load):
    """Each leaves a node or the proxy in the middle of something, half of them with a reset."""

    rate = 1.5
    WAIT_SECONDS_MAX = 0.2

    def step(self) -> None:
        address = self.random.choice([*self.deployment.cluster.servers, self.deployment.proxy_address])
        with contextlib.suppress(OSError), socket.create_connection(parse_address(address), 1) as connection:
            if self.random.random() < 0.5:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.sendall(self._request(f"quitter:{self.checked}"))
            self.stopping.wait(self.random.random() * self.WAIT_SECONDS_MAX)
            self.checked += 1

    def _request(self, name: str) -> bytes:
        commands = self.random.choice(
            [
                [("BLPOP", name, 0)],
                [("XREAD", "BLOCK", 0, "STREAMS", name, "$")],
                [("SUBSCRIBE", name), ("PSUBSCRIBE", f"{name}:*")],
                [("WATCH", name), ("MULTI",), ("SET", name, "never")],
                [("HELLO", 3), ("CLIENT", "TRACKING", "ON"), ("GET", KEY)],
                [("MONITOR",)],
                [("SESSION", "OPEN", self.random.randbytes(16).hex(), 5000)],
                [self.random.choice(list(READS.values()))],
                None,
            ]
        )
        if commands is None:
            return hiredis.pack_command(("SET", name, bytes(50_000)))[:-1000]
        return b"".join(map(hiredis.pack_command, commands))
