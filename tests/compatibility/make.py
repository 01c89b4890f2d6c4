"""Makes the fixtures of the `balsadb` that Python imports: what it writes to disk, to backups and to peers.

    python tests/compatibility/make.py vX.Y.Z

A fixture that is there is not replaced: those of versions that are out are facts.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

import msgspec

HERE = Path(__file__).parent
sys.path.insert(0, str(HERE.parent))

from balsadb.replica.messages import ApplyReport  # noqa: E402
from balsadb.wire.frame import Refused, Welcome, encode_handshake, encode_messages  # noqa: E402
from compatibility.make_ancestors import make_ancestors  # noqa: E402
from compatibility.make_indexes import make_indexes  # noqa: E402
from compatibility.make_shards import make_shards  # noqa: E402
from compatibility.recording import FAR_MS, MEMBER, TTL_MS, Client, pack, serving, write_expected  # noqa: E402
from wire.test_wire_frame import HELLO, MESSAGES  # noqa: E402

SCRIPT = "redis.call('SELECT', 3) return redis.call('GET', KEYS[1])"
COLLECTIONS: tuple[tuple[str | int, ...], ...] = (
    ("HSET", "hash", "a", "1", "b", "2"),
    ("HPEXPIREAT", "hash", FAR_MS, "FIELDS", 1, "b"),
    ("RPUSH", "small list", "x", "y"),
    ("RPUSH", "large list", *(f"item {number}" for number in range(1_000))),
    ("RPUSH", "dropped list", *(f"item {number}" for number in range(1_000))),
    ("SADD", "set", "m", "n"),
    ("ZADD", "sorted set", "1.5", "m", "-inf", "n"),
    ("XADD", "stream", "1-1", "field", "value"),
    ("XGROUP", "CREATE", "stream", "group", "0"),
    ("XADD", "stream", "2-1", "field", "other"),
    ("SET", "large string", "0123456789" * 500),
    ("HSET", "large hash", "field", "0123456789" * 500),
    ("SET", "elsewhere", "in database 3"),
    ("MOVE", "elsewhere", 3),
    ("SCRIPT", "LOAD", SCRIPT),
)
"""In the state on disk."""
PATCHED: tuple[tuple[str | int, ...], ...] = (
    ("LSET", "large list", 498, "replaced"),
    ("LREM", "large list", 1, "item 499"),
    ("RPUSH", "large list", "last"),
)
"""There too, as patches of pages: a checkpoint later."""
LATER: tuple[tuple[str | int, ...], ...] = (
    ("LPUSH", "large list", "first"),
    ("DEL", "dropped list"),
    ("PEXPIREAT", "large string", FAR_MS),
    ("HINCRBY", "hash", "a", 1),
    ("XREADGROUP", "GROUP", "group", "consumer", "COUNT", 1, "STREAMS", "stream", ">"),
    ("EVAL", "return redis.call('ZINCRBY', KEYS[1], 1, 'm')", 1, "sorted set"),
)
"""In the log alone."""
QUESTIONS: tuple[tuple[str | int, ...], ...] = (
    ("HGETALL", "hash"),
    ("HPEXPIRETIME", "hash", "FIELDS", 2, "a", "b"),
    ("LRANGE", "small list", 0, -1),
    ("LLEN", "large list"),
    ("LRANGE", "large list", 498, 501),
    ("LINDEX", "large list", -1),
    ("EXISTS", "dropped list"),
    ("PEXPIRETIME", "large string"),
    ("GETRANGE", "large string", -12, -1),
    ("HSTRLEN", "large hash", "field"),
    ("SMEMBERS", "set"),
    ("ZRANGE", "sorted set", 0, -1, "WITHSCORES"),
    ("XRANGE", "stream", "-", "+"),
    ("XPENDING", "stream", "group"),
    ("EVALSHA", hashlib.sha1(SCRIPT.encode(), usedforsecurity=False).hexdigest(), 1, "elsewhere"),
)
"""Whose answers must stay."""
SETTINGS = {"maxmemory-db3": "67108864", "maxmemory-policy": "volatile-ttl", "notify-keyspace-events": "xE"}
REPORT = ApplyReport(1, 2, 5, boot=3, sequence=7, commit=99, applied=97, failed=98, checksums=b"\1\2\3\4")


def make(target: Path) -> None:
    """Make the fixture with all types of keys in a directory."""
    target.mkdir(exist_ok=True)
    if any(target.iterdir()):
        raise SystemExit(f"{target} holds a fixture; it is never made again")
    with tempfile.TemporaryDirectory() as scratch:
        data = Path(scratch) / "data"
        write_expected(target, asyncio.run(_fill(data, target)))
    (target / "greetings.json").write_text(json.dumps(_greetings(), indent=2) + "\n")


async def _fill(data: Path, target: Path) -> dict[str, Any]:
    async with serving(data) as node:
        do = Client(node)
        for number in range(20):
            await do("SET", f"key-{number:02}", f"value-{number}")
        await do("SET", "far", "away", "PXAT", FAR_MS)
        session = await do("SESSION", "OPEN", "a nonce", TTL_MS)
        length = await do("ONCE", session, 1, 1, "APPEND", "once", "x")
        for commands in COLLECTIONS, PATCHED:
            for command in commands:
                await do(*command)
            await do.checkpoint()
        # What follows is in the log alone, and a later version must apply it.
        await do("CONFIG", "SET", *(word for pair in SETTINGS.items() for word in pair))
        await do("SET", "key-03", "changed")
        await do("DEL", "key-04")
        await do("INCRBY", "counter", 41)
        for command in LATER:
            await do(*command)
        total = await do("ONCE", session, 2, 1, "INCR", "counter")
        index, digest = await do("RAFT", "DIGEST")
        keys = {f"key-{number:02}": f"value-{number}" for number in range(20) if number != 4}
        keys |= {"key-03": "changed", "far": "away", "once": "x", "counter": "42"}
        expected = {
            "member": MEMBER,
            "keys": keys,
            "settings": SETTINGS,
            "deadlines": {"far": FAR_MS},
            "session": session.decode(),
            "replies": [[1, ["APPEND", "once", "x"], length], [2, ["INCR", "counter"], total]],
            "digest": [index, digest.decode()],
            "other_keys": await do("DBSIZE") - len(keys),
            "collections": await do.answers(QUESTIONS),
        }
    pack(target / "node.tar.xz", {"data": data})
    async with serving(data) as node:
        await Client(node).back_up(target / "backup.balsa")
    return expected


def _greetings() -> dict[str, Any]:
    """Return frames as this version sends them, each with the fields that its body has."""
    greetings = (
        HELLO,
        Welcome(2, b"s" * 16, b"c" * 16, "db2:7001", True),
        Refused("a reason", b"c" * 16),
    )
    return {
        "greetings": [
            {"frame": encode_handshake(greeting).hex(), "fields": msgspec.to_builtins(greeting)}
            for greeting in greetings
        ],
        "messages": [
            {"frame": encode_messages([message]).hex(), "fields": msgspec.to_builtins(message)}
            for message in (*MESSAGES, REPORT)
        ],
    }


if __name__ == "__main__":
    make(HERE / sys.argv[1])
    make_indexes(HERE / sys.argv[1] / "indexes")
    make_shards(HERE / sys.argv[1] / "shards")
    make_ancestors(HERE / sys.argv[1] / "ancestors", HERE / sys.argv[1] / "backup.balsa")
