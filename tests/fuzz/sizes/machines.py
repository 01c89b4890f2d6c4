"""The two machines beside a real Redis, and a count of the sizes that their keys have crossed."""

from __future__ import annotations

from dataclasses import replace

from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.documents.text import WINDOW_BYTES
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.store.edited_string import EditedString
from balsadb.kv.store.key_encoding import generation_of, is_key, key_of, page_name
from balsadb.kv.store.pages import JSON, Branch, Collection
from balsadb.kv.store.records import VALUE, Record
from balsadb.kv.types.long_strings import COPIED_BYTES
from balsadb.protocol.limits import CURRENT
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.resp.encode import encode_reply
from fuzz.commands.machines import Machines, require
from fuzz.commands.steps import Do, Step
from fuzz.sizes.steps import CHANGE_BYTES, OVER_BUDGET, UNDONE
from fuzz.sizes.values import COMPARED
from kv.commands.test_against_redis import Redis
from kv.commands.test_types_against_redis import agree, parse

LIMITS = replace(CURRENT, change_bytes=CHANGE_BYTES, entry_work=2**60, entry_bytes=2**60)
"""No entry ends early, since no origin would propose its rest again."""
_TREES = "list", "set", "hash", "zset", "stream"
THRESHOLDS = (
    *(f"{kind} {what}" for kind in _TREES for what in ("stored apart", "with pages", "with three levels")),
    "stream with pages of a group",
    "string stored apart",
    "string edited in pieces",
    "string copied in pieces",
    "sketch dense",
    "json stored apart",
    "json decoded in windows",
)
EVENTS = "undone scripts", "undone transactions", "large samples"
EXPIRE = b"""
for _, database in ipairs({0, 1}) do
    redis.call('SELECT', database)
    for _, key in ipairs(redis.call('KEYS', '*')) do
        local deadline = redis.call('PEXPIRETIME', key)
        if deadline > 0 and deadline <= tonumber(ARGV[1]) then redis.call('DEL', key) end
    end
end
"""
"""Makes Redis follow log time."""


class SizeMachines(Machines):
    def __init__(self, redis: Redis | None) -> None:
        super().__init__(LIMITS)
        self._redis = redis
        self._beyond: dict[bytes, set[str]] = {}
        """The thresholds that each key exceeds."""

    def run(self, step: Step) -> list[Reply]:
        replies = super().run(step)
        if step.do is Do.ENTRY:
            self._count_crossings()
            if self._redis is not None:
                self._redis.ask([[b"EVAL", EXPIRE, b"0", b"%d" % step.time_ms]])
        if not replies:
            return replies
        if step.commands[-1] == OVER_BUDGET or UNDONE in step.commands[0]:  # Redis would keep the writes
            require(isinstance(replies[0], ErrorReply), "undone", replies)
            self.checker.counts["undone scripts" if len(step.commands) == 1 else "undone transactions"] += 1
        elif self._redis is not None and step.database in COMPARED:
            self._compare(self._redis, step, replies)
        return replies

    def _compare(self, redis: Redis, step: Step, replies: list[Reply]) -> None:
        commands, select = list(step.commands), [b"SELECT", b"%d" % step.database]
        ours = parse(b"".join(encode_reply(reply, False) for reply in replies))
        if commands[-1][0] == RAISE_LEVEL:
            del commands[-1], ours[-1]
        if step.commands[0][0] == EXEC:
            del commands[0]
            ours, theirs = ours[0], parse(redis.ask([select, [b"MULTI"], *commands, [b"EXEC"]]))[-1]
        else:
            theirs = parse(redis.ask([select, *commands]))[1:]
        for argv, mine, expected in zip(commands, ours, theirs, strict=True):
            require(agree(redis, argv, mine, expected), "the reply of Redis", argv, mine, expected)
        self.checker.counts["replies compared with Redis"] += len(commands)

    def _count_crossings(self) -> None:
        records = dict(self.warm.store.sorted_items())
        held = self.cold.store.known  # to list the records of the warm machine joins its edited strings
        beyond = {
            name: _exceeded(name, records, isinstance(held(name), EditedString))
            for name in records
            if is_key(name)
        }
        for name in beyond.keys() & self._beyond.keys():
            kind = key_of(name)[:-1].decode()
            self.checker.counts.update(f"{kind} {one}, up" for one in beyond[name] - self._beyond[name])
            self.checker.counts.update(f"{kind} {one}, down" for one in self._beyond[name] - beyond[name])
        self._beyond = beyond


def _exceeded(name: bytes, records: dict[bytes, Record], is_edited: bool) -> set[str]:
    value = records[name][VALUE]
    tests = {"stored apart": len(value) > LIMITS.inline_bytes}
    if not isinstance(value, Collection):
        tests["edited in pieces"] = is_edited
        tests["copied in pieces"] = len(value) > COPIED_BYTES
        tests["dense"] = isinstance(value, bytes) and value.startswith(b"HYLL\0")
    elif value.kind == JSON:
        tests["decoded in windows"] = len(value) > WINDOW_BYTES
    else:
        branches = [root for root in value.roots if isinstance(root, Branch)]
        children = [page_name(generation_of(name), value.collection_id, one.numbers[0]) for one in branches]
        tests["with pages"] = bool(branches)
        tests["with three levels"] = any(isinstance(records[child][VALUE], Branch) for child in children)
        tests["with pages of a group"] = any(root is not value.roots[0] for root in branches)
    return {what for what, holds in tests.items() if holds}
