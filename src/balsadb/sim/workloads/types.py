"""A workload on all data types, with scripts, expiry, transactions and blocking commands.

It sends random commands in databases of its own and records no history. It is checked against the reference
model (`watched.Reference`), which applies every entry once, in memory, without checkpoints, restarts or
snapshots: each server must have the same state and give the same replies to reads. A bug that all nodes share
is therefore not found here. The differential tests against a real Redis look for those.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.acl import DEFAULT
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.batch import EXEC
from balsadb.protocol.reply import ErrorReply
from balsadb.protocol.wrappers import RUN_AS
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.workloads.visitor import Visitor

DATABASES: Final = (b"1", b"1", b"2")
WORDS: Final = {
    "key": (b"h1", b"h2", b"l1", b"l2", b"s1", b"s2", b"z1", b"z2", b"x1", b"x2", b"k"),
    "member": tuple(b"m%d" % number for number in range(400)),
    "value": (b"1", b"7", b"text", b"v" * 300),
    "score": (b"1", b"2", b"-1.5", b"10"),
    "ms": (b"1", b"50", b"400", b"3000"),
    "index": (b"0", b"1", b"-1", b"40"),
}
"""The values for each lower-case placeholder in the command templates. `member*` expands to many members."""
MANY: Final = (1, 3, 60)
FITTING: Final = {
    ord("H"): b"h",
    ord("L"): b"l",
    ord("R"): b"l",
    ord("S"): b"s",
    ord("Z"): b"z",
    ord("X"): b"x",
}
"""Maps a command's first letter to the prefix of the keys that hold its data type."""
MISFITS: Final = 0.1
"""Probability of picking any key, which may hold the wrong type."""

WRITES: Final = [
    line.encode().split()
    for line in """
SET key value
SET key value PX ms
APPEND key value
DEL key key
RENAME key key
COPY key key REPLACE
PEXPIRE key ms
PERSIST key
HSET key pairs
HDEL key member*
HPEXPIRE key ms FIELDS 1 member
RPUSH key member*
LPUSH key member*
LPOP key 30
RPOP key
LTRIM key index index
LINSERT key BEFORE member member
SADD key member*
SREM key member*
SPOP key 5
SUNIONSTORE key key key
ZADD key scores
ZINCRBY key score member
ZREM key member*
ZPOPMIN key 20
ZRANGESTORE key key 0 10
XADD key * member value
XTRIM key MAXLEN 20
XGROUP CREATE key g 0 MKSTREAM
XREADGROUP GROUP g c COUNT 3 STREAMS key >
PFADD key member*
SETBIT key 5000 1
MOVE key 2
EVAL script 1 key
""".strip().splitlines()
]
SWEEPING: Final = [[b"FLUSHDB"], [b"SWAPDB", b"1", b"2"]]
"""Commands that replace the whole database, sent with the probability SWEEPS."""
SWEEPS: Final = 0.01
READS: Final = [
    line.encode().split()
    for line in """
GET key
TYPE key
PTTL key
HGETALL key
HGET key member
LRANGE key 0 -1
LINDEX key index
SMEMBERS key
SISMEMBER key member
ZRANGE key 0 -1 WITHSCORES
ZRANK key member
XRANGE key - +
XPENDING key g
DBSIZE
""".strip().splitlines()
]
WAITS: Final = [
    b"BLPOP key key 0.2".split(),
    b"BZPOPMIN key 0.1".split(),
    b"BLMOVE key key LEFT RIGHT 0.3".split(),
]
SCRIPT: Final = b"""
if redis.call('TYPE', KEYS[1]).ok == 'list' then return redis.call('RPOPLPUSH', KEYS[1], 'l1') end
redis.call('DEL', KEYS[1])
for i = 1, 40 do redis.call('ZADD', KEYS[1], math.random(100), i) end
return redis.call('ZCARD', KEYS[1])
"""


class TypesClient(Visitor):
    """A client that sends commands on all data types."""

    # ------------------------------------------------------------------ requests

    def draw(self) -> Request:
        """Return a read, a write, a blocking command or a transaction."""
        rng = self._rng
        dice, database = rng.random(), rng.choice(DATABASES)
        if dice < 0.25:
            read = [RUN_AS, DEFAULT, b"0", database, *self._words(rng.choice(READS))]
            return Request(ConnectionOrder(self), RequestKind.READ, [read], (), 1, 0)
        commands = [self._words(rng.choice(WAITS)) if dice < 0.35 else self._write()]
        answers = 1
        if dice > 0.8:  # a transaction; some have a stale WATCH
            some = [self._write() for _ in range(rng.choice((1, 5, 40)))]
            some = [command for command in some if not self._is_no_multi(command)]
            watched = [b"k", b"7:0"] if rng.random() < 0.3 else []
            commands = [[EXEC, b"%d" % len(some), *watched], *some]
        request = Request(ConnectionOrder(self), RequestKind.WRITE, commands, (), answers, 0)
        request.asker = DEFAULT, 0, int(database)
        request.waits = dice < 0.35
        return request

    def _write(self) -> Command:
        return self._words(self._rng.choice(SWEEPING if self._rng.random() < SWEEPS else WRITES))

    def _is_no_multi(self, command: Command) -> bool:
        found = lookup(command[0])
        return found is None or b"no_multi" in found.flags

    def _words(self, pattern: list[bytes]) -> Command:
        words: Command = []
        for word in pattern:
            if word == b"script":
                words.append(SCRIPT)
            elif word in (b"pairs", b"scores"):
                for _ in range(self._rng.choice(MANY)):
                    pair = self._word("member"), self._word("value" if word == b"pairs" else "score")
                    words += pair if word == b"pairs" else pair[::-1]
            elif word.endswith(b"*") and len(word) > 1:
                words += [self._word("member") for _ in range(self._rng.choice(MANY))]
            elif word == b"key" and pattern[0][0] in FITTING and self._rng.random() > MISFITS:
                words.append(FITTING[pattern[0][0]] + self._rng.choice((b"1", b"2")))
            else:
                words.append(self._word(word.decode()) if word.decode() in WORDS else word)
        return words

    def _word(self, kind: str) -> bytes:
        return self._rng.choice(WORDS[kind])

    # ------------------------------------------------------------------- answers

    def judge(self, request: Request) -> None:
        """Compare a read's reply with the reference model's, if the model is at the read's log index."""
        reference = self._world.reference
        [reply] = request.replies or [None]
        if request.kind is RequestKind.READ and reference.applied_index == request.seen_index:
            reference.tell_time(request.clock_ms)
            expected = reference.read(request.commands[0])
            if reply != expected and not isinstance(reply, ErrorReply):
                command = b" ".join(request.commands[0][4:]).decode()
                what = f"server {self.server} answers {command} with {reply!r}, and the log says {expected!r}"
                raise SafetyViolation("answers", what, servers=(self.server,))
