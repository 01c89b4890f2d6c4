"""Commands that bring a key to some size, and that use it, in the grammar of the comparison with Redis."""

from __future__ import annotations

import random
import re
from typing import NamedTuple

from balsadb.kv.commands.table import COMMANDS
from kv.commands.test_types_against_redis import GRAMMAR, TOKEN, Draw

FUTURE_MS = 4_000_000_000_000
"""Log time starts here, so that Redis expires no key by its own clock."""
COMPARED = (0, 1)
UNCOMPARED = (2, 3)
"""The databases of JSON documents, which Redis lacks."""
_SHORT = 4
"""The bytes of the elements that remain in a key that shrinks."""


class Kind(NamedTuple):
    """Lines of the grammar for one type. `this` is the key, and `<...>` is repeated for each element."""

    grow: str
    shrink: str
    """Its `<...>` has all elements but `size` short ones."""
    read: str
    shapes: tuple[tuple[int, int], ...] = ((_SHORT, 300), (_SHORT, 300), (60, 40), (4_200, 20))
    """The bytes of an element, and the most elements. Long members make for trees of several levels."""


_DEEP = (_SHORT, 300), (60, 40), (4_200, 150)
"""The branches of lists and streams hold no elements, so they split only with 125 leaves."""
KINDS = {
    "list": Kind("RPUSH this <member>", "LTRIM this 0 size", "LRANGE this 0 -1", _DEEP),
    "set": Kind("SADD this <member>", "SREM this <member>", "SMEMBERS this; SRANDMEMBER this -50|50"),
    "hash": Kind("HSET this <member size>", "HDEL this <member>", "HGETALL this; HRANDFIELD this -50|50"),
    "zset": Kind(
        "ZADD this <size member>",
        "ZREMRANGEBYRANK this size -1",
        "ZRANGE this 0 -1 WITHSCORES; ZRANDMEMBER this -50|50",
    ),
    "stream": Kind(
        "XGROUP CREATE this group 0 MKSTREAM; <XADD this next f member;> "
        "XREADGROUP GROUP group who STREAMS this >",
        "XTRIM this MAXLEN size; XAUTOCLAIM this g who 0 0 COUNT 9999 JUSTID; XGROUP DELCONSUMER this h who",
        "XRANGE this - +; XPENDING this group",
        _DEEP,
    ),
    "string": Kind(
        "APPEND this member; <SETRANGE this place member;> SETBIT this place 1",
        "SET this member KEEPTTL",
        "GETRANGE this place -1; BITCOUNT this; GET this",
        ((_SHORT, 3), (1_500, 3), (9_000, 4), (150_000, 3)),
    ),
    "sketch": Kind(
        "PFADD this <member>",
        "DEL that; PFADD that member; RENAME that this",
        "PFCOUNT this",
        ((_SHORT, 3_000),),
    ),
    "json": Kind(
        "JSON.SET this $ [] NX; JSON.ARRAPPEND this $ <text>",
        "JSON.ARRTRIM this $ 0 size",
        "JSON.GET this; JSON.ARRLEN this",
        ((_SHORT, 300), (150, 100), (4_200, 60)),
    ),
}
TRANSFERS = """
COPY this that REPLACE
COPY this that REPLACE
COPY this key [DB db] [REPLACE]
COPY that this REPLACE
RENAME this that
RENAMENX that this
MOVE this db
SWAPDB db db
EVAL restore 2 this that
PEXPIREAT this soon
"""
_LINES = [line for line in GRAMMAR.splitlines() if {"key", "sketch"} & set(line.split())]
_GROUPS = {"zset": b"sorted-set", "sketch": b"hyperloglog"}
"""The group of a kind's commands, where its name differs."""
_OTHERS = {
    "list": "SORT this ALPHA [DESC] STORE key",
    "set": "SORT this ALPHA [LIMIT 0 size] STORE key",
    "string": "BITOP AND|OR|XOR key key key; BITOP NOT key key; BITFIELD key INCRBY u8 place 1",
    "json": "JSON.ARRPOP key $ index; JSON.ARRINSERT key $ index text; JSON.SET key $[0] text",
}
"""Lines beside those that `GRAMMAR` has for the group."""
_SCRIPTS = {
    "restore": b"local dump = redis.call('DUMP', KEYS[1]) "
    b"return dump and redis.call('RESTORE', KEYS[2], 0, dump, 'REPLACE')",
}


class Values(Draw):
    """Draws commands for one key after another. Each kind has two keys in each of two databases."""

    def __init__(self, rng: random.Random, kind: str) -> None:
        super().__init__(0)
        self.random = rng
        self.now_ms = FUTURE_MS
        self.may_copy = False
        self._last_id = 0
        self.turn_to(kind)

    def turn_to(self, kind: str) -> None:
        """Choose the key, the database and the size of the elements of the next commands."""
        rng = self.random
        self._kind = kind
        self._databases = UNCOMPARED if kind == "json" else COMPARED
        self.database = self._databases[rng.random() < 0.15]
        self._keys = rng.sample([kind.encode() + b"1", kind.encode() + b"2"], 2)
        self._shape = rng.choice(KINDS[kind].shapes)
        group = _GROUPS.get(kind, kind.encode())
        self.lines = [line for line in _LINES if COMMANDS[line.split()[0].encode()].group == group]
        self.lines += _OTHERS[kind].split("; ") if kind in _OTHERS else []

    def swap_keys(self) -> None:
        """Turn to the other key of the kind."""
        self._keys.reverse()

    def resize(self, grows: bool) -> list[list[bytes]]:
        """Return commands that make the key larger or smaller."""
        rng, kind = self.random, KINDS[self._kind]
        width, most = self._shape
        if grows:
            count = rng.choice((most, most, rng.randint(1, most)))
            return self._filled(kind.grow, [(_SHORT, 0), *((width, number) for number in range(count))])
        size = rng.choice((1, 1, 2, 10, rng.randint(1, most)))
        elements = {(width, number) for width, most in kind.shapes for number in range(most)}
        kept = {(_SHORT, number) for number in range(size)}
        return self._filled(kind.shrink.replace("size", str(size)), sorted(elements - kept))

    def command(self) -> list[bytes]:
        """Return any command for keys of this kind."""
        return self.words(self.random.choice(self.lines))

    def transfer(self) -> list[bytes]:
        """Return a command that gives the key's value to another key or database, or lets it expire."""
        lines = [line for line in TRANSFERS.strip().splitlines() if self.may_copy or "COPY" not in line]
        return self.words(self.random.choice(lines))

    def reads(self) -> list[list[bytes]]:
        """Return reads of all that one of the keys holds."""
        return self._filled(KINDS[self._kind].read.replace("this", self.random.choice(("this", "that"))), [])

    def _filled(self, lines: str, elements: list[tuple[int, int]]) -> list[list[bytes]]:
        before, found, rest = lines.partition("<")
        if found:
            repeated, _, after = rest.partition(">")
            parts = [re.sub("member|text", rf"\g<0>:{width}:{at}", repeated) for width, at in elements]
            lines = " ".join([before, *parts, after])
        return [self.words(line) for line in lines.split(";")]

    def words(self, text: str) -> list[bytes]:
        words = []
        for token in TOKEN.findall(text):
            word = self._word(*token.split(":"))
            words += [word] if word is not None else super().words(token)
        return words

    def _word(self, token: str, *element: str) -> bytes | None:
        """Return what stands for a name in the grammar; None leaves it to `Draw`."""
        rng = self.random
        width, most = self._shape
        match token:
            case "this" | "that":
                return self._keys[token == "that"]
            case "key" | "sketch":
                return rng.choice(self._keys)
            case "member" | "field" | "text":
                width, number = map(int, element) if element else (width, rng.randrange(most))
                member = (b"%d" % number).rjust(width, b"m")
                return b'"%b"' % member if token == "text" else member
            case "size":
                return b"%d" % rng.randrange(most)
            case "score":  # finite: in Redis' ZINTER, 0 times infinity depends on the sizes of the inputs
                return b"%g" % (rng.randrange(-20, 200) / 2)
            case "place":
                return b"%d" % rng.randrange(width * most)
            case "next":
                self._last_id += 1
                return b"%d-0" % self._last_id
            case "id" if rng.random() < 0.9:
                return b"%d-0" % max(1, self._last_id + 1 - rng.randrange(most))
            case "db":
                return b"%d" % rng.choice(self._databases)
            case "soon":
                return b"%d" % (self.now_ms + rng.choice((25, 60, 300)))
            case "[]":
                return b"[]"
        return _SCRIPTS.get(token)
