"""Measures what commands and pieces of Lua cost a script, for the golden files in `steps/`.

    python tests/kv/script_steps.py 4 < tests/kv/steps/level_4.txt

prints the file with the numbers of whichever `balsadb` Python imports. A line has the steps that `os.clock`
shows, what the whole script counts for in a transaction, a checksum of the reply, and the case: a command, or
Lua behind `lua`. Every case begins with the same data.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from zlib import crc32

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.resp.encode import encode_reply

SIZES = {b"": 5, b"+": 300, b"++": 9_000}
"""Elements by the end of a key's name: no pages, one level of pages, two."""
_NOW_MS = 1_700_000_000_000
_MEASURE = b"""local function case() %b end
local start = os.clock()
local found = {pcall(case)}
local steps = math.floor((os.clock() - start) * 5e6 + 0.5)
error({err = steps .. ' ' .. redis.sha1hex(cmsgpack.pack(found))})"""
"""The error undoes what the case has written."""


def _data() -> Iterable[list[bytes]]:
    yield [b"MSET", b"string", b"value", b"number", b"10", b"string+", b"abcd" * 300]
    yield [b"SET", b"string++", b"abcd" * 50_000, b"EX", b"1000"]
    for end, size in SIZES.items():
        members = [b"m%d" % number for number in range(size)]
        scored = [word for number, member in enumerate(members) for word in (b"%d" % number, member)]
        yield [b"HSET", b"hash" + end, *reversed(scored)]
        yield [b"HEXPIRE", b"hash" + end, b"1000", b"FIELDS", b"%d" % (size // 2), *members[: size // 2]]
        yield [b"RPUSH", b"list" + end, *members]
        yield [b"SADD", b"set" + end, *members]
        yield [b"ZADD", b"zset" + end, *scored]
        yield [b"PFADD", b"sketch" + end, *members[:500]]
        places = [(b"%d" % (n % 30), b"%d" % (n // 30), one) for n, one in enumerate(members[:300])]
        yield [b"GEOADD", b"geo" + end, *[word for place in places for word in place]]
        for number in range(1, min(size, 2_000) + 1):
            yield [b"XADD", b"stream" + end, b"%d-0" % number, b"field", b"value"]
        yield [b"XGROUP", b"CREATE", b"stream" + end, b"g", b"0"]
        yield (b"XREADGROUP GROUP g ann COUNT %d STREAMS stream%b >" % (min(size // 2, 1_000), end)).split()


def _documents() -> Iterable[list[bytes]]:
    yield b"FT.CREATE index ON JSON PREFIX 1 doc SCHEMA $.n AS n NUMERIC $.s AS s TAG".split()
    yield b"FT.ALIASADD alias index".split()
    for number in range(300):
        yield [b"JSON.SET", b"doc%d" % number, b"$", b'{"n":%d,"s":"a","b":true,"a":[1,2,3]}' % number]
    yield [b"JSON.SET", b"json+", b"$", str(list(range(9_000))).encode()]


class Meter:
    """A state machine at a feature level, with keys of all types."""

    def __init__(self, level: int) -> None:
        self._machine = StateMachine([1])
        replies = self.run([b"RAFT.LEVEL", b"%d" % level], *_data())
        assert not any(isinstance(reply, ErrorReply) for reply in replies)

    def run(self, *commands: list[bytes]) -> list[Reply]:
        """Apply commands as the next entry, whose index decides what is drawn."""
        index = self._machine.applied_index + 1
        payload = encode_batch(1, 1, index, list(commands))
        return self._machine.apply_commands(index, 1, _NOW_MS, payload).replies

    def measure(self, case: str) -> str:
        """Return the line of a case."""
        name, _, source = case.encode().partition(b" ")
        if name != b"lua":
            source = b"return redis.pcall(unpack(ARGV))"
        words = [] if name == b"lua" else case.encode().split()
        [reply] = self.run([b"EVAL", _MEASURE % source, b"0", *words])
        steps, _, rest = encode_reply(reply, resp3=False)[1:].partition(b" ")
        assert steps.isdigit(), (case, reply)
        return f"{int(steps):7} {self._machine.state.scripts.take_steps():7} {crc32(rest[:40]):08x} {case}"


def measure_again(level: int, lines: Iterable[str]) -> list[str]:
    """Return the lines of a golden file with the numbers of this program."""
    meter, lines = Meter(level), list(lines)
    if any(" JSON." in line for line in lines):
        meter.run(*_documents())
    return [meter.measure(line.split(maxsplit=3)[3]) for line in lines]


if __name__ == "__main__":
    print(*measure_again(int(sys.argv[1]), sys.stdin.read().splitlines()), sep="\n")
