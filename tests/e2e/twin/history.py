"""A random history of churn, which leaves little data."""

from __future__ import annotations

import itertools
import random
import struct
from collections.abc import Iterable, Iterator
from contextlib import closing

import hiredis

from e2e.load import Connection

PATIENCE_SECONDS = 120
PIPELINE = 500
DAY_MS = 86_400_000
DATABASES = 0, 1, 2, 3
"""Database 0 has only strings, so that its SETs are blind. Database 2 is flushed, and 3 emptied by DEL."""
INDEX = "FT.CREATE documents PREFIX 1 doc: SCHEMA text TEXT tag TAG n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32"
INDEX += " DIM 4 DISTANCE_METRIC L2"
"""The index of database 1."""

Command = str | list[bytes]


def words(command: Command) -> list[bytes]:
    return command.encode().split() if isinstance(command, str) else command


def send(connection: Connection, commands: Iterable[Command]) -> list:
    """Return the replies, none of which may be an error."""
    replies, rest = [], map(words, commands)
    while some := list(itertools.islice(rest, PIPELINE)):
        for argv, reply in zip(some, connection.pipeline(some), strict=True):
            assert not isinstance(reply, hiredis.ReplyError), f"{argv!r:.200}: {reply}"
            replies.append(reply)
    return replies


def spread(command: str, items: Iterable[str]) -> Iterator[str]:
    """Yield a command with a hundred of the items at a time."""
    rest = iter(items)
    while some := list(itertools.islice(rest, 100)):
        yield f"{command} {' '.join(some)}"


class History:
    """Each round runs every kind of churn once, in a random order. More rounds leave no more data."""

    def __init__(self, address: str, seed: int) -> None:
        self._address = address
        self._rng = random.Random(seed)
        self._numbers = itertools.count(1)

    def run(self, rounds: int) -> None:
        kinds = [getattr(self, name) for name in vars(History) if name.startswith("churn_")]
        with self._connect() as self._main:
            send(self._main, self._lasting_data())
            for _ in range(rounds):
                for kind in self._rng.sample(kinds, len(kinds)):
                    send(self._main, kind())

    def _connect(self) -> closing[Connection]:
        return closing(Connection(self._address, PATIENCE_SECONDS))

    def _new(self, prefix: str, count: int) -> list[str]:
        """Return names that have never been used."""
        return [f"{prefix}{next(self._numbers):08}" for _ in range(count)]

    def _text(self, size: int) -> str:
        return self._rng.randbytes(size // 2).hex()

    def _ttl(self) -> int:
        return self._rng.randrange(DAY_MS, 30 * DAY_MS)

    def _lasting_data(self) -> Iterator[Command]:
        yield from spread("MSET", (f"kept:{number} {self._text(200)}" for number in range(4_000)))
        yield from ("SELECT 1", INDEX, "XGROUP CREATE events workers $ MKSTREAM")
        yield from (f"HSET user:{number} name {self._text(20)}" for number in range(2_000))

    # ------------------------------------------------------------------ keys

    def churn_renewals(self) -> Iterator[Command]:
        yield "SELECT 0"
        for _ in range(4_000):
            key = f"cache:{self._rng.randrange(300)}:{'k' * 150}"
            yield from self._rng.choice(
                (
                    [f"SET {key} v", f"PEXPIRE {key} {self._ttl()}"],
                    [f"SET {key} v PX {self._ttl()}"],
                    [f"PEXPIRE {key} {self._ttl()}", f"DEL {key}"],
                    [f"SET {key} v PX 50"],
                )
            )

    def churn_deletions(self) -> Iterator[Command]:
        for database, count in ((0, 2_000), (3, 30_000)):
            keys = self._new("removed:", count)
            yield from (f"SELECT {database}", "SET left v")
            yield from spread("MSET", (f"{key} v" for key in keys))
            yield "RAFT SNAPSHOT"
            yield from spread("DEL", keys)

    def churn_large_values(self) -> Iterator[Command]:
        yield f"SELECT {self._rng.choice((0, 1))}"
        keys = self._new("blob:", 40)
        yield from (f"SET {key} {self._text(30_000)} PX {self._ttl()}" for key in keys)
        yield "RAFT SNAPSHOT"
        for key in keys:
            yield from self._rng.choice(([f"DEL {key}"], [f"RENAME {key} blob"], [f"SET {key} v PX 1"]))
        yield from (f"SETBIT bitmap {self._rng.randrange(400_000)} {number % 2}" for number in range(50))

    def churn_flushes(self) -> Iterator[Command]:
        yield "SELECT 2"
        yield from (f"SET {key} {self._text(500)} PX {self._ttl()}" for key in self._new("flushed:", 1_000))
        yield from spread("SADD set", self._new("member", 2_000))
        yield from ("FT.CREATE flushed SCHEMA text TEXT", "HSET document text word", "RAFT SNAPSHOT")
        yield from ("FLUSHDB", "SET left v")

    # ----------------------------------------------------------- collections

    def churn_queues(self) -> Iterator[Command]:
        yield "SELECT 1"
        jobs = self._new("job", 5_000)
        yield from spread("RPUSH queue", (job + self._text(100) for job in jobs))
        yield from spread("ZADD schedule", (f"{job[3:]} {job}" for job in jobs))
        yield from spread("SADD running", jobs)
        yield from spread("HSET results", (f"{job} {self._text(50)}" for job in jobs))
        yield from ("COPY queue copy", "RAFT SNAPSHOT", "DEL copy")
        yield from ["LPOP queue 100"] * 45 + ["LTRIM queue -200 -1", "ZREMRANGEBYRANK schedule 0 -201"]
        yield from spread("SREM running", jobs)
        yield from spread("HDEL results", jobs)

    def churn_overwrites(self) -> Iterator[Command]:
        yield "SELECT 1"
        for _ in range(500):
            member = self._rng.randrange(300)
            yield f"ZADD ranking {self._rng.random()} player{member}"
            yield f'JSON.SET json:{member % 50} $ {{"a":["{self._text(100)}"]}}'
            yield f"PFADD visitors {self._text(8)}"

    def churn_field_ttls(self) -> Iterator[Command]:
        yield "SELECT 1"
        for _ in range(2_000):
            key, field = f"tokens:{self._rng.randrange(10)}:{'k' * 150}", f"f{self._rng.randrange(100)}"
            ttl = self._rng.choice((50, self._ttl(), self._ttl()))
            yield f"HSETEX {key} PX {ttl} FIELDS 1 {field} v"
            if self._rng.random() < 0.1:
                yield self._rng.choice((f"HDEL {key} {field}", f"HPERSIST {key} FIELDS 1 {field}"))

    def churn_streams(self) -> Iterator[Command]:
        yield from ("SELECT 1", "XGROUP CREATE events passing $")
        for consumer in self._new("consumer", 100):
            ids = [f"{next(self._numbers)}-0" for _ in range(10)]
            yield from (f"XADD events MAXLEN 300 {id} body {self._text(100)}" for id in ids)
            for group in ("workers", "passing"):
                yield f"XREADGROUP GROUP {group} {consumer} STREAMS events >"
            yield f"XACK events workers {' '.join(self._rng.sample(ids, 7))}"
            yield f"XCLAIM events workers heir 0 {ids[0]}"
            yield f"XGROUP DELCONSUMER events workers {self._rng.choice((consumer, consumer, 'heir'))}"
            yield f"XGROUP DELCONSUMER events workers {consumer}"
        yield "XGROUP DESTROY events passing"

    def churn_documents(self) -> Iterator[Command]:
        yield "SELECT 1"
        for _ in range(600):
            key = f"doc:{self._rng.randrange(200)}"
            text = " ".join(["common", *self._new("word", 5), f"topic{self._rng.randrange(10)}"])
            vector = struct.pack("<4f", *(self._rng.random() for _ in range(4)))
            head = f"HSET {key} tag {self._text(8)} n {self._rng.randrange(1_000)} text"
            yield f"DEL {key}" if self._rng.random() < 0.1 else [*words(head), text.encode(), b"v", vector]
        yield from ("FT.CREATE passing PREFIX 1 doc: SCHEMA tag TAG", "FT.DROPINDEX passing")

    # ------------------------------------------------- all that is not data

    def churn_scripts(self) -> Iterator[Command]:
        yield from (f"EVAL return'{name}' 0" for name in self._new("script", 100))
        for name in self._new("library", 10):
            code = f"#!lua name={name}\nredis.register_function('{name}', function() return 1 end)"
            yield from ([b"FUNCTION", b"LOAD", code.encode()], f"FCALL {name} 0", f"FUNCTION DELETE {name}")
        yield "SCRIPT FLUSH"

    def churn_sessions(self) -> Iterator[Command]:
        for id in send(self._main, [f"SESSION OPEN {nonce} 600000" for nonce in self._new("nonce", 200)]):
            yield from (f"ONCE {id.decode()} {number} 1 INCR counter" for number in (1, 2, 3))
            yield f"SESSION CLOSE {id.decode()}"
        yield from (f"SESSION OPEN {nonce} 1000" for nonce in self._new("abandoned", 200))

    def churn_connections(self) -> Iterator[Command]:
        for name in self._new("client", 20):
            with self._connect() as reader, self._connect() as subscriber:
                keys = self._new("tracked:", 200)
                send(reader, ["HELLO 3", f"CLIENT SETNAME {name}", "CLIENT TRACKING ON", f"WATCH {name}"])
                send(reader, [*spread("MGET", keys), f"BLPOP {name} 0.001"])
                send(subscriber, [f"SUBSCRIBE {key}" for key in keys[:50]] + [f"PSUBSCRIBE {name}*"])
                send(self._main, [f"PUBLISH {key} message" for key in keys[:50]])
        yield "PING"
