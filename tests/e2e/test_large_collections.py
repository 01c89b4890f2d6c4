"""Collections of all types through lost power, a transfer of the state, and a backup.

BALSADB_ELEMENTS says how many elements the large ones have.
"""

from __future__ import annotations

import hashlib
import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing

import pytest

from balsadb.testing import LocalCluster
from e2e.load import Connection, call
from e2e.test_backup import backup, put_away, succeed
from e2e.test_snapshots import compacted_beyond, facts, follower_of, overwrite

pytestmark = pytest.mark.long

ELEMENTS = int(os.environ.get("BALSADB_ELEMENTS", "5000"))
FEW = 10
AT_ONCE = 1_000
"""Elements of one command."""
SECONDS = 60 + ELEMENTS / 10_000
"""For a node to become ready, and for a digest."""
ADDITIONS: dict[bytes, Callable[[bytes], Sequence[bytes]]] = {
    b"HSET": lambda n: (n, b"v" + n),
    b"RPUSH": lambda n: (n,),
    b"SADD": lambda n: (n,),
    b"ZADD": lambda n: (n, b"m" + n),
    b"XADD": lambda n: (n + b"-1", b"f", n),
}
"""What each command adds under a number."""


def fill(connection: Connection, command: bytes, key: bytes, numbers: range) -> None:
    """Add elements to a collection."""
    step = 1 if command == b"XADD" else AT_ONCE
    calls = []
    for start in range(numbers.start, numbers.stop, step):
        words = [
            word
            for n in range(start, min(start + step, numbers.stop))
            for word in ADDITIONS[command](b"%d" % n)
        ]
        calls.append((command, key, *words))
    for start in range(0, len(calls), 100):
        for reply in connection.pipeline(calls[start : start + 100]):
            assert isinstance(reply, int | bytes), reply


def elements(connection: Connection, command: bytes, key: bytes) -> Iterator[object]:
    """Yield what a collection holds."""
    start, cursor, count, more = 0, b"0", b"%d" % AT_ONCE, True
    while more:
        end = start + AT_ONCE - 1
        match command:
            case b"RPUSH":
                part = connection.call(b"LRANGE", key, b"%d" % start, b"%d" % end)
            case b"ZADD":
                part = in_pairs(connection.call(b"ZRANGE", key, b"%d" % start, b"%d" % end, b"WITHSCORES"))
            case b"XADD":
                part = connection.call(b"XRANGE", key, b"(%d-1" % start, b"+", b"COUNT", count)
            case b"HSET":
                cursor, part = connection.call(b"HSCAN", key, cursor, b"COUNT", count)
                part = in_pairs(part)
            case b"SADD":
                cursor, part = connection.call(b"SSCAN", key, cursor, b"COUNT", count)
        yield from part
        start += len(part)
        more = cursor != b"0" if command in (b"HSET", b"SADD") else len(part) == AT_ONCE


def in_pairs(items: list[bytes]) -> list[tuple[bytes, bytes]]:
    return list(zip(items[::2], items[1::2], strict=True))


def contents(node) -> dict[bytes, tuple[int, str]]:
    """Return the size and a hash of each collection, as a node shows them."""
    found = {}
    with closing(Connection(node.client_address, SECONDS)) as connection:
        for command in ADDITIONS:
            for size in (b"few:", b"many:"):
                parts = list(elements(connection, command, size + command))
                if command in (b"HSET", b"SADD"):
                    assert len(set(parts)) == len(parts)
                    parts.sort()
                found[size + command] = len(parts), hashlib.sha1(repr(parts).encode()).hexdigest()
    return found


def digests_are_equal(cluster: LocalCluster) -> None:
    succeed("digest", "--servers", ",".join(cluster.servers), "--timeout", SECONDS)


class Watch:
    """Says how long each step took."""

    def __init__(self) -> None:
        self.last = time.monotonic()

    def __call__(self, step: str) -> None:
        now = time.monotonic()
        print(f"{step}: {now - self.last:.1f} s", flush=True)
        self.last = now


@pytest.mark.timeout(300 + ELEMENTS / 1_000)
def test_large_collections_survive_lost_power_a_transfer_and_a_backup(tmp_path):
    took = Watch()
    with LocalCluster(nodes=3, settings={"snapshot-log-bytes": "4MiB"}) as cluster:
        away = follower_of(cluster)
        others = [node for node in cluster.nodes.values() if node is not away]
        last = facts(away)["raft_last_index"]
        cluster.kill(away.id)
        with closing(Connection(others[0].client_address, SECONDS)) as connection:
            for command in ADDITIONS:
                fill(connection, command, b"few:" + command, range(1, FEW + 1))
                fill(connection, command, b"many:" + command, range(1, ELEMENTS + 1))
        took(f"{ELEMENTS:,} elements of each type were written")

        overwrite(others[0], 8)
        compacted_beyond(cluster, last, away)
        cluster.start(away.id)
        cluster.wait_ready(SECONDS)
        assert "event=state-installed" in away.log_tail()
        took("the state was transferred")
        digests_are_equal(cluster)
        took("the digests were compared")

        with closing(Connection(away.client_address, SECONDS)) as connection:
            for command in ADDITIONS:  # in the log alone
                fill(connection, command, b"many:" + command, range(ELEMENTS + 1, ELEMENTS + 101))
        expected = contents(away)
        assert [size for size, _ in expected.values()] == [FEW, ELEMENTS + 100] * len(ADDITIONS)
        for node in cluster.nodes.values():
            node.process.kill()
        cluster.kill()
        took("all was read, and all nodes were killed")
        cluster.start()
        cluster.wait_ready(SECONDS)
        took("they were back")
        digests_are_equal(cluster)
        assert contents(others[1]) == expected
        took("all was compared")

        new = cluster.join(4)
        cluster.wait_ready(SECONDS)
        took("a new node joined")
        digests_are_equal(cluster)
        took("the digests were compared")

        backup(new, tmp_path / "file")
        took("a backup was made")
        call(others[0], b"RAFT", b"REMOVE", b"4")
        cluster.forget(4)
        cluster.kill()
        for node in cluster.nodes.values():
            put_away(node)
            succeed("restore", tmp_path / "file", "--config", node.config_path)
        took("and restored on three nodes")
        cluster.start()
        cluster.wait_ready(SECONDS)
        digests_are_equal(cluster)
        assert contents(others[0]) == expected
        took("all was compared")
