"""Lone reads that a leader answers without a request (rule R7), and a wait that needs no log entry."""

from __future__ import annotations

import asyncio

import pytest

from balsadb.resp.frames import ReplyFramer
from server.lone_node import lone_node

pytestmark = pytest.mark.slow
READS = 50


class Peer:
    """A client of a node in the same event loop."""

    async def open(self, node, *lines: str) -> Peer:
        host, port = node.config.listen.split(":")
        self._reader, self.writer = await asyncio.open_connection(host, int(port))
        self._framer, self._frames = ReplyFramer(), []
        self._order = node.registry._connections[int((await self.ask("CLIENT ID"))[1:])]._order
        for line in lines:
            assert not (await self.ask(line)).startswith(b"-"), line
        return self

    async def next(self) -> bytes:
        while not self._frames:
            self._frames += self._framer.feed(await asyncio.wait_for(self._reader.read(1 << 20), 10))
        frame = self._frames.pop(0)
        return frame if isinstance(frame, bytes) else b"-" + frame.text

    async def ask(self, line: str) -> bytes:
        self.writer.write(line.encode() + b"\r\n")
        return await self.next()

    async def read_often(self, line: str, reply: bytes) -> int:
        """Send a read `READS` times, and return how many were answered without a request."""
        before = self._order.submitted
        for _ in range(READS):
            assert (await self.ask(line)).startswith(reply)
        return READS - (self._order.submitted - before)

    async def read_at_once(self, line: str) -> bytes:
        """Return the reply to a read that needed no request. Until then, read another key."""
        async with asyncio.timeout(10):
            while True:
                await self.ask("GET renewal")
                before = self._order.submitted
                reply = await self.ask(line)
                if self._order.submitted == before:
                    return reply


def run(tmp_path, scenario) -> None:
    async def main() -> None:
        peers: list[Peer] = []

        async def connect(*lines: str) -> Peer:
            peers.append(await Peer().open(node, *lines))
            return peers[-1]

        async with lone_node(tmp_path) as node:
            try:
                await scenario(connect)
            finally:
                for peer in peers:
                    peer.writer.close()
                    await peer.writer.wait_closed()

    asyncio.run(main())


def test_only_a_client_that_asked_is_answered_at_once(tmp_path):
    async def scenario(connect) -> None:
        asking, other = await connect("CLERK LEASES"), await connect("SET k v")
        assert await asking.read_often("GET k", b"$1\r\nv") > 0
        assert await other.read_often("GET k", b"$1\r\nv") == 0
        await asking.ask("RESET")
        assert await asking.read_often("GET k", b"$1\r\nv") == 0

    run(tmp_path, scenario)


def test_the_term_is_told_at_once_but_only_to_a_user(tmp_path):
    async def scenario(connect) -> None:
        admin = await connect("ACL SETUSER u on >a-long-password")
        peer = await connect("AUTH u a-long-password")
        assert (await peer.ask("CLERK TERM")).endswith(b" 1 idle\r\n")
        assert await peer.ask("clerk term") == await peer.ask("CLERK TERM")
        await admin.ask("ACL DELUSER u")
        assert (await peer.ask("CLERK TERM")).startswith(b"-NOAUTH")

    run(tmp_path, scenario)


def test_each_read_is_counted_once_also_if_it_is_declined(tmp_path):
    async def scenario(connect) -> None:
        peer = await connect("CLERK LEASES", "SELECT 2", "SET k v", "SETRANGE long 100000 x", "RPUSH list a")
        await peer.ask("CONFIG RESETSTAT")
        await peer.ask("CONFIG SET slowlog-log-slower-than 0")
        assert await peer.read_often("GET k", b"$1\r\nv") > 0
        assert (await peer.ask("SLOWLOG GET 128")).count(b"$3\r\nGET\r\n$1\r\nk\r\n") == READS
        assert await peer.read_often("GET none", b"$-1") > 0
        assert await peer.read_often("GET long", b"$100001") == 0
        assert await peer.read_often("MGET none long", b"*2") == 0
        info = await peer.ask("INFO all")
        assert b"keyspace_hits:%d\r\nkeyspace_misses:%d\r\n" % (3 * READS, 2 * READS) in info
        assert b"cmdstat_get:calls=%d," % (3 * READS) in info
        assert await peer.read_often("GET list", b"-WRONGTYPE") == 0

    run(tmp_path, scenario)


def test_permissions_transactions_and_monitors_apply(tmp_path):
    async def scenario(connect) -> None:
        admin = await connect("SET k v", "ACL SETUSER u on >a-long-password ~k ~renewal +get +multi +discard")
        peer = await connect("AUTH u a-long-password", "CLERK LEASES")
        assert await peer.read_at_once("GET k") == b"$1\r\nv\r\n"
        await peer.read_often("GET other", b"-NOPERM")
        await peer.ask("MULTI")
        assert await peer.ask("GET k") == b"+QUEUED\r\n"
        await peer.ask("DISCARD")
        await admin.ask("MONITOR")
        assert await peer.read_often("GET k", b"$1\r\nv") == 0
        assert b'"GET" "k"' in await admin.next()

    run(tmp_path, scenario)


def test_the_keys_are_tracked_and_expire(tmp_path):
    async def scenario(connect) -> None:
        peer = await connect("HELLO 3", "CLERK LEASES", "CLIENT TRACKING ON")
        writer = await connect("SET k v PX 100000")
        assert 0 < int((await peer.read_at_once("PTTL k"))[1:]) <= 100_000
        await writer.ask("PEXPIRE k 1")
        assert await peer.next() == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"
        await peer.ask("CLIENT TRACKING OFF")
        async with asyncio.timeout(10):
            while await peer.read_at_once("GET k") != b"_\r\n":
                pass

    run(tmp_path, scenario)


def test_a_wait_without_a_pop_is_a_read(tmp_path):
    async def scenario(connect) -> None:
        worker, sender = await connect("SELECT 3"), await connect("SELECT 3")
        assert await worker.ask("BLMPOP 0.01 2 other q RIGHT NOPOP") == b"*-1\r\n"
        worker.writer.write(b"blmpop 0 2 other q RIGHT nopop\r\n")
        async with asyncio.timeout(10):
            while b"blocked_clients:1\r" not in await sender.ask("INFO clients"):
                pass
        await sender.ask("RPUSH q a")
        assert await worker.next() == b"*2\r\n$1\r\nq\r\n*0\r\n"
        assert worker._order.written == 0
        assert b"keyspace_hits:0\r\nkeyspace_misses:0\r\n" in await sender.ask("INFO stats")
        assert await worker.ask("BLMPOP 0 1 q RIGHT") == b"*2\r\n$1\r\nq\r\n*1\r\n$1\r\na\r\n"
        assert worker._order.written > 0

    run(tmp_path, scenario)
