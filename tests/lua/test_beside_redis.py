"""Our own scripts and random ones, to a real Redis and to the interpreter: the replies must be the same."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from balsadb.resp.decode import encode_command
from lua.programs import several
from lua.scripts import answer
from tiers import few

pytestmark = pytest.mark.slow

CASES = sorted((Path(__file__).parent / "cases").glob("*.lua"))
MARK = b"$12\r\nend-of-reply\r\n"
FIRST = int(os.environ.get("BALSADB_FIRST_PROGRAM", "0"))
PROGRAMS = int(os.environ.get("BALSADB_PROGRAMS", "20000"))
"""Each takes some three milliseconds."""
PARTS = 10
TOO_LONG = {100_593}
"""Of the first 200,000, those that take more steps than a script has."""
AT_ONCE = 50
"""Programs in one script. What surrounds them costs as much as three do."""


class Redis:
    """A connection to a real Redis."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), 60)

    def close(self) -> None:
        self._socket.close()

    def ask(self, *argv: bytes) -> bytes:
        """Return the reply to a command as it came."""
        self._socket.sendall(encode_command([*argv]) + encode_command([b"ECHO", b"end-of-reply"]))
        got = b""
        while not got.endswith(MARK):
            piece = self._socket.recv(1 << 20)
            assert piece, got[-200:]
            got += piece
        return got.removesuffix(MARK)


@pytest.fixture
def redis(redis_port: int) -> Iterator[Redis]:
    connection = Redis(redis_port)
    yield connection
    connection.close()


def comparable(reply: bytes) -> bytes:
    """Return a reply without what differs for good reason: addresses, and the sign of what is no number.

    Redis 7.0 also writes numbers that are arguments of commands with more digits than they have, and with the
    sign of a zero. A metamethod that calls itself ends at a smaller depth there, by another limit,
    and so in another line.
    """
    reply = reply.replace(b"-nan", b"nan").replace(b"\xff\xf8\\000", b"\x7f\xf8\\000")
    reply = re.sub(rb"0[xX][0-9a-fA-F]{12}", b"0x", reply)
    reply = re.sub(rb"stack overflow \(more than \d+ calls inside one another\)", b"C stack overflow", reply)
    reply = re.sub(rb"user_script:\d+: C stack overflow", b"C stack overflow", reply)
    reply = re.sub(rb"\d+\.\d{10,}", lambda found: repr(float(found[0])).encode(), reply)
    reply = re.sub(rb"(?<![\w.])-0(?![\w.])", b"0", reply)
    return re.sub(rb"\$\d+\r\n", b"$\r\n", reply)


@pytest.mark.parametrize("path", CASES, ids=[path.stem for path in CASES])
def test_cases_get_the_replies_of_redis(redis, path):
    scripts = path.read_bytes().split(b"\n---\n")
    assert len(scripts) > 50
    for script in scripts:
        assert comparable(answer(script)) == comparable(redis.ask(b"EVAL", script, b"0")), script.decode()


def gives_the_same(redis: Redis, seeds: range) -> bool:
    script = several(seeds).encode("latin-1")
    reply = answer(script)
    if reply.startswith(b"-ERR script ended"):
        return len(seeds) == 1 and seeds[0] in TOO_LONG
    assert reply.startswith(b"*%d\r\n" % len(seeds)), f"the programs {seeds} did not run: {reply[:300]!r}"
    ours, theirs = comparable(reply), comparable(redis.ask(b"EVAL", script, b"0"))
    return ours == theirs or nameless(ours) == nameless(theirs)


def nameless(reply: bytes) -> bytes:
    """Return a reply without the names of variables in errors, which Lua leaves out behind `and` and `or`."""
    return re.sub(rb"(?:global|local|field|upvalue|method) \\?'[^']*' \((a \w+ value)\)", rb"\1", reply)


def different(redis: Redis, seeds: range) -> Iterator[int]:
    """Yield the seeds of programs whose replies differ."""
    if gives_the_same(redis, seeds):
        return
    if len(seeds) == 1:
        yield seeds[0]
        return
    middle = len(seeds) // 2
    yield from different(redis, seeds[:middle])
    yield from different(redis, seeds[middle:])


@pytest.mark.oracle
@pytest.mark.timeout(max(600, PROGRAMS // 10))
@pytest.mark.parametrize("part", few(range(PARTS)))
def test_random_programs_get_the_replies_of_redis(redis, part):
    size = PROGRAMS // PARTS
    for start in range(FIRST + part * size, FIRST + (part + 1) * size, AT_ONCE):
        assert list(different(redis, range(start, start + AT_ONCE))) == []
        if not start % 1_000:
            redis.ask(b"SCRIPT", b"FLUSH")
