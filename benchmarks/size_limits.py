"""Runs each limit of docs/limits.md at its maximum, on nodes that are killed above 2 GiB.

    python benchmarks/size_limits.py --only values json --nodes 3

Each group of limits gets new nodes with default settings. After a large write the nodes are killed, so that
they replay it, and every row ends with a checkpoint. A group ends with a restart. Meanwhile another process
sends a SET or a GET every 50 ms; its wait counts from when the command was due. The exit status is 1 when a
node died, a reply was wrong, the other client got an error, or the term changed.
"""

from __future__ import annotations

import argparse
import resource
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from balsadb.errors import BalsaError
from balsadb.kv.search.indexes.catalog import OVERLAPPING_MAX
from balsadb.kv.search.indexes.rows import TERMS_MAX, UNICODE_WORDS_MAX
from balsadb.kv.search.replies.aggregation.values import MEMORY_BYTES_MAX
from balsadb.kv.state.scan_cursors import CURSORS_MAX
from balsadb.protocol.limits import (
    CONSUMER_BYTES_MAX,
    CURRENT,
    KEY_BYTES_MAX,
    LIBRARIES_MAX,
    SCRIPTS_MAX,
    SESSIONS_MAX,
    USERS_MAX,
)
from balsadb.resp.parser import ARGUMENTS_MAX
from balsadb.server.clients.dispatch.transaction import QUEUED_COMMANDS_MAX, WATCHED_KEYS_MAX
from balsadb.server.clients.services.subscriptions import CHANNELS_MAX
from balsadb.testing import LocalCluster
from harness import BenchError, Machine, pack_command, run_main, say
from kit.waiting import TimedOut
from large_values import MIB, Cap, expect
from limit_rig import Client, Rig
from report import print_rows

FILL_ITEMS = 10_000
LONGEST = CURRENT.value_bytes
ELEMENT_BYTES = 110
"""With elements of this length, a command is close to the limits on its bytes and on its elements at once."""
CLIENTS = 10_000
TOO_MUCH = "would change more than"
is_ok = b"OK".__eq__


def batches(count: int) -> Iterator[range]:
    """Yield the numbers below `count`, as many at a time as one command should take."""
    return (range(first, min(count, first + FILL_ITEMS)) for first in range(0, count, FILL_ITEMS))


def element(number: int) -> bytes:
    """Return a different element for each number, in no order."""
    return b"%0*d" % (ELEMENT_BYTES, number * 7_919 % 1_000_000_007)


def multi(commands: Iterable[bytes]) -> bytes:
    """Return a transaction of encoded commands."""
    return b"".join([pack_command("MULTI"), *commands, pack_command("EXEC")])


def committed(replies: list[Any]) -> bool:
    """Tell whether the replies end with that of a transaction in which no command failed."""
    return isinstance(replies[-1], list) and not any(isinstance(one, Exception) for one in replies[-1])


def succeeded(replies: list[Any]) -> bool:
    """Tell whether no reply is an error."""
    return not any(isinstance(one, Exception) for one in replies)


def dense(frame: bytes) -> bytes:
    """Return a script of about 240 KiB, whose generated Python is close to its limit."""
    return frame % (b"do local function f(a) %b end end " % (b"a = g(a) " * 900) * 30)


def values(rig: Rig) -> None:
    """The size of a key, a value, an element and a message."""
    value, key = b"v" * LONGEST, b"k" * KEY_BYTES_MAX
    rig.write("SET of 128 MiB, under 64 KiB", pack_command("SET", key, value), is_ok)
    rig.row("GET of 128 MiB", pack_command("GET", key), value.__eq__)
    rig.refused("SET of 1 byte more", pack_command("SET", key, value + b"x"), f"at most {LONGEST} bytes")
    rig.refused("APPEND of 1 byte", pack_command("APPEND", key, "x"), "maximum allowed size")
    rig.write("RPUSH of 128 MiB", pack_command("RPUSH", "list", "first", value), lambda reply: reply == 2)
    rig.write("RPOP of 128 MiB", pack_command("RPOP", "list"), value.__eq__)
    rig.write("ZADD of 128 MiB", pack_command("ZADD", "zset", "1", value), lambda reply: reply == 1)
    rig.write("PUBLISH of 128 MiB", pack_command("PUBLISH", "channel", value), lambda reply: reply == 0)


def commands(rig: Rig) -> None:
    """The size of a command, and the large requests that a node queues."""
    value = b"v" * (LONGEST - 100)
    mset = pack_command("MSET", "a", value, "b", value)
    rig.write("MSET of 256 MiB", mset, is_ok)
    rig.write("HSET of 256 MiB", pack_command("HSET", "hash", "a", value, "b", value), lambda got: got == 2)
    rig.row("3 such MSETs in a pipeline", mset * 3, succeeded, 3)

    def from_many() -> None:
        with ThreadPoolExecutor() as pool:
            replies = list(pool.map(lambda _: str(Client(rig.address).send(mset)[0]), range(4)))
        expect("other replies", [one for one in replies if "OK" not in one and "TRYAGAIN" not in one], [])

    rig.measure("4 such MSETs at once", from_many)
    keys = [b"%065000d" % number for number in range(500)]
    rig.row("BLPOP of 31 MiB", pack_command("BLPOP", *keys, "0.1"), lambda reply: reply is None)


def arguments(rig: Rig) -> None:
    """The arguments of a command."""
    words = [element(number) for number in range(ARGUMENTS_MAX - 2)]
    name = f"{ARGUMENTS_MAX:,} arguments"
    rig.write(f"SADD with {name}", pack_command("SADD", "set", *words), lambda reply: reply == len(words))
    rig.refused("SADD with 1 more", pack_command("SADD", "set", "x", *words), f"at most {ARGUMENTS_MAX} arg")
    rig.write(f"MSET with {name}", pack_command("MSET", *words), is_ok)


def transactions(rig: Rig) -> None:
    """The commands of a transaction, its watched keys, and the memory of its changes."""
    most = QUEUED_COMMANDS_MAX
    watch = pack_command("WATCH", *[b"w%0126d" % number for number in range(WATCHED_KEYS_MAX)])
    sets = multi(pack_command("SET", b"%d" % number, element(number)) for number in range(most))
    rig.write(f"WATCH of 8 MiB, {most:,} SETs", watch + sets, committed, most + 3)
    more = multi([pack_command("INCR", "n")] * (most + 1))
    rig.refused("MULTI of 1 more", more, "transaction is too large", most + 3)


def changes(rig: Rig) -> None:
    """The memory of the keys that a transaction creates."""
    hsets = [pack_command("HSET", b"%d" % number, "f", "v") for number in range(QUEUED_COMMANDS_MAX)]
    rig.refused(f"MULTI of {len(hsets):,} new hashes", multi(hsets), TOO_MUCH, len(hsets) + 2)
    rig.write("MULTI of 400,000 new hashes", multi(hsets[:400_000]), committed, 400_002)


def pages(rig: Rig) -> None:
    """The memory of the pages that a command changes, all over a large collection."""
    count = 1_000_000
    rig.fill(["SADD", "set", *(b"%0800d" % number for number in some)] for some in batches(count))
    members = [b"%0800d" % number for number in range(0, count, 5)]
    rig.refused("SREM on all pages of 800 MB", pack_command("SREM", "set", *members), TOO_MUCH)
    some = members[: len(members) * 6 // 10]
    rig.write("SREM on 60 % of them", pack_command("SREM", "set", *some), lambda reply: reply == len(some))


def writes(rig: Rig) -> None:
    """The bytes that a transaction writes, and short commands that write much, one after the other."""
    eight = [pack_command("SETRANGE", b"%d" % key, str(LONGEST - 1), "x") for key in range(8)]
    rig.refused("MULTI of 8 strings of 128 MiB", multi(eight), TOO_MUCH, 10)
    rig.row("the same without MULTI", b"".join(eight), succeeded, 8)
    rest = pack_command("SETRANGE", "rest", str(CURRENT.change_bytes - 2 * LONGEST - 100), "x")
    full = [eight[at + 2] + multi([*eight[at : at + 2], rest]) for at in (0, 3)]
    rig.write("2 MULTIs of 320 MiB, each after an edit", b"".join(full), committed, 12)
    copies = [pack_command("COPY", "0", b"copy%d" % number) for number in range(8)]
    rig.row("8 copies of 128 MiB", b"".join(copies), succeeded, 8)


def replies(rig: Rig) -> None:
    """The size of a reply that is built in memory, and of the replies to a pipeline."""
    keys, value = [b"%d" % number for number in range(CURRENT.reply_bytes // MIB)], b"v" * (MIB - 100)
    rig.fill(["SET", key, value] for key in keys)
    mget = pack_command("MGET", *keys)
    rig.row("MGET of 320 MiB", mget, lambda reply: reply == [value] * len(keys))
    rig.refused("MGET of 1 MiB more", pack_command("MGET", "0", *keys), "reply would exceed")
    rig.row("4 such MGETs in a pipeline", mget * 4, lambda got: isinstance(got[0], list), 4)
    appends = [pack_command("APPEND", key, "x") for key in keys]
    rig.write("MULTI that returns and writes 320 MiB", multi([mget, *appends]), committed, len(keys) + 3)


def lists(rig: Rig) -> None:
    """The elements of a list that a command sorts, stores, dumps and pops."""
    count = CURRENT.items
    rig.fill(["RPUSH", "list", *map(element, some)] for some in batches(count))
    rig.row(f"LRANGE of {count:,}", pack_command("LRANGE", "list", "0", "-1"), lambda got: len(got) == count)
    sort = pack_command("SORT", "list", "ALPHA", "STORE", "sorted")
    rig.write(f"SORT STORE of {count:,}", sort, lambda reply: reply == count)
    rig.row("DUMP of them", pack_command("DUMP", "sorted"), lambda reply: isinstance(reply, bytes))
    rig.write("LPOP of them", pack_command("LPOP", "sorted", str(count)), lambda reply: len(reply) == count)
    rig.fill([["RPUSH", "list", "0"]])
    rig.refused("SORT of 1 more", sort, f"more than {count} elements")


def sets(rig: Rig) -> None:
    """The members of a set that a command stores."""
    count = CURRENT.items
    rig.fill(["SADD", "set", *(b"%0*d" % (ELEMENT_BYTES, n) for n in some)] for some in batches(count))
    rig.write(f"SUNIONSTORE of {count:,}", pack_command("SUNIONSTORE", "to", "set"), lambda got: got == count)
    rig.refused("ZUNIONSTORE of them", pack_command("ZUNIONSTORE", "to", "1", "set"), TOO_MUCH)


def zsets(rig: Rig) -> None:
    """The members of a sorted set that a command stores. They count twice, so these are shorter."""
    count = CURRENT.items
    rig.fill(["SADD", "set", *(b"%043d" % number for number in some)] for some in batches(count))
    store = pack_command("ZUNIONSTORE", "to", "1", "set")
    rig.write(f"ZUNIONSTORE of {count:,}", store, lambda reply: reply == count)


def streams(rig: Rig) -> None:
    """The entries that become pending with one command, under the shortest and the longest name."""
    count = CURRENT.reply_bytes // 512
    add = "for _ = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 'f', 'v') end"
    rig.fill(["EVAL", add, "1", "stream", str(len(some))] for some in batches(count))
    for name in "n", "n" * CONSUMER_BYTES_MAX:
        rig.fill([["XGROUP", "CREATE", "stream", name, "0"]])
        read = pack_command("XREADGROUP", "GROUP", name, name, "STREAMS", "stream", ">")
        rig.write(
            f"XREADGROUP, a name of {len(name):,} bytes",
            read,
            lambda got: count // 10 < len(got[0][1]) < count,
        )
    longer = pack_command("XREADGROUP", "GROUP", "n", name + "n", "STREAMS", "stream", ">")
    rig.refused("a name of 1 byte more", longer, "a consumer's name")


def comparisons(rig: Rig) -> None:
    """The elements that LPOS compares, and those that SINTER looks up."""
    count = CURRENT.compared_items
    push = pack_command("EVAL", "redis.call('RPUSH', 'list', unpack(ARGV))", "0", *["x"] * 5_000)
    rig.row(f"RPUSH of {count:,}", push * (count // 5_000), succeeded, count // 5_000)
    rig.row("LPOS among them", pack_command("LPOS", "list", "y"), lambda reply: reply is None)
    keys = [b"%d" % number for number in range(CURRENT.lookups // 100_000)]
    rig.fill(["SADD", "0", *(b"%d" % number for number in some)] for some in batches(100_000))
    rig.fill(["SADD", key, "x"] for key in keys[1:])
    diff = pack_command("SDIFFSTORE", "to", *keys)
    rig.write(f"SDIFFSTORE with {CURRENT.lookups:,} lookups", diff, lambda reply: reply == 100_000)


def keys(rig: Rig) -> None:
    """The keys that KEYS returns."""
    count, ask = CURRENT.items, pack_command("KEYS", "0*")
    rig.fill(
        ["MSET", *(word for n in some for word in (b"%0*d" % (ELEMENT_BYTES, n), b"v"))]
        for some in batches(count)
    )
    rig.row(f"KEYS of {count:,}", ask, lambda reply: len(reply) == count)
    rig.write("the same in a write", multi([pack_command("SET", "k", "v"), ask]), committed, 4)


def cursors(rig: Rig) -> None:
    """The unfinished scans that a node remembers. Past the limit the oldest scan repeats keys."""
    rig.fill(
        ["MSET", *(word for n in some for word in (b"key%06d" % n, b"v"))]
        for some in batches(3 * CURSORS_MAX)
    )
    first, second = rig.client.ask("SCAN", "0", "COUNT", "1")[0], rig.client.ask("SCAN", "0")[0]
    cursor = rig.client.ask("SCAN", "0", "COUNT", "20")[0]
    for left in range(CURSORS_MAX - 2, 0, -8):  # each round leaves up to 8 more scans unfinished
        counts = range(1, min(left, 8) + 2)
        scans = b"".join(pack_command("SCAN", cursor, "COUNT", str(count)) for count in counts)
        cursor = rig.client.send(scans, len(counts))[-1][0]
    rig.row(
        f"SCAN, the oldest of {CURSORS_MAX:,}",
        pack_command("SCAN", second, "COUNT", "1"),
        lambda reply: reply[1] == [b"key000010"],
    )
    rig.row(
        "SCAN, one older: starts over",
        pack_command("SCAN", first, "COUNT", "1"),
        lambda reply: reply[1] == [b"key000000"],
    )


def json(rig: Rig) -> None:
    """The bytes and the values of a JSON document, and the matches of a path."""
    wide = '"\N{EVERGREEN TREE}'.encode() + b"x" * (CURRENT.document_bytes - 16) + b'"'  # 4 bytes a character
    rig.write("JSON.SET of 64 MiB", pack_command("JSON.SET", "text", "$", b"[%b]" % wide), is_ok)
    rig.write("the same at a path", pack_command("JSON.SET", "text", "$[0]", wide), is_ok)
    rig.refused("JSON.STRAPPEND", pack_command("JSON.STRAPPEND", "text", "$[0]", b'"%020d"' % 0), "may have")
    count = (CURRENT.document_items - 2) // 3
    objects = b"[%b]" % b",".join([b'{"%032d":"%032d"}' % (number, number) for number in range(count)])
    name = f"JSON.SET of {CURRENT.document_items:,} items"
    rig.write(name, pack_command("JSON.SET", "many", "$", b"[%b]" % objects), is_ok)
    rig.write("the same at a path", pack_command("JSON.SET", "many", "$[0]", objects), is_ok)
    rig.refused("JSON.ARRAPPEND", pack_command("JSON.ARRAPPEND", "many", "$", "[1,2,3]"), "member names")
    rig.write("JSON.DEL of all matches", pack_command("JSON.DEL", "many", "$..*"), lambda reply: reply == 1)
    nested = b"[%b]" % b",".join([b"[" * 127 + b"]" * 127] * (CURRENT.document_items // 129))
    four = [word for number in range(4) for word in (b"deep%d" % number, b"$", nested)]
    rig.write("JSON.MSET of 4, 128 levels deep", pack_command("JSON.MSET", *four), is_ok)
    small = [word for number in range(ARGUMENTS_MAX // 3) for word in (b"%d" % number, b"$", b"1")]
    rig.write(f"JSON.MSET of {len(small) // 3:,} keys", pack_command("JSON.MSET", *small), is_ok)


def create_indexes(rig: Rig, prefix: str, count: int, schema: str) -> None:
    """Create indexes that cover the same keys."""
    rig.fill(f"FT.CREATE {prefix}{n} PREFIX 1 {prefix} SCHEMA {schema}".split() for n in range(count))


def search(rig: Rig) -> None:
    """The words and tags of a document, the indexes that cover it, and the size of a query."""
    text = b" ".join([b"w%014d" % number for number in range(UNICODE_WORDS_MAX - 8)])
    tags = b",".join([b"t%08d" % number for number in range(TERMS_MAX - 8)])
    schema = "text TEXT NOSTEM tags TAG"
    create_indexes(rig, "all", OVERLAPPING_MAX, schema)
    create_indexes(rig, "doc", 3, schema)
    name = f"{UNICODE_WORDS_MAX:,} words in"
    rig.refused(f"{name} 32 indexes", pack_command("HSET", "all", "text", text, "tags", tags), TOO_MUCH)
    rig.write(f"{name} 3", pack_command("HSET", "doc", "text", text, "tags", tags), lambda reply: reply == 2)
    query = b"|".join([b"w%014d" % number for number in range(65_536)])
    found = pack_command("FT.SEARCH", "doc0", query, "NOCONTENT")
    rig.row("a query of 65,536 words", found, lambda reply: reply == [1, b"doc"])
    rig.write("DEL of the document", pack_command("DEL", "doc"), lambda reply: reply == 1)


def indexes(rig: Rig) -> None:
    """What indexes add to a transaction of vectors or long words, and to the removal of a document."""
    create_indexes(rig, "vector", 1, "v VECTOR FLAT 6 TYPE FLOAT32 DIM 32768 DISTANCE_METRIC L2")
    hsets = [pack_command("HSET", b"vector%d" % n, "v", b"%08d" % n * 16_384) for n in range(2_000)]
    rig.refused("MULTI of 250 MiB of vectors", multi(hsets), TOO_MUCH, len(hsets) + 2)
    rig.write("MULTI of 158 MiB of vectors", multi(hsets[:1_264]), committed, 1_266)
    create_indexes(rig, "words", OVERLAPPING_MAX, "text TEXT NOSTEM")
    text = b" ".join([b"w%01022d" % number for number in range(8_192)])
    both = multi(pack_command("HSET", b"words%d" % number, "text", text) for number in range(2))
    rig.refused("MULTI of 16 MiB of words in 32 indexes", both, TOO_MUCH, 4)
    hset = pack_command("HSET", "words", "text", text[: 4 * MIB])
    rig.write("4 MiB of words in 32 indexes", hset, lambda reply: reply == 1)
    create_indexes(rig, "tags", OVERLAPPING_MAX, "tags TAG")
    hset = pack_command("HSET", "tags", "tags", b",".join([b"t%014d" % n for n in range(TERMS_MAX)]))
    rig.write(f"{TERMS_MAX:,} tags in 32 indexes", hset, lambda reply: reply == 1)
    rig.write("DEL of them", pack_command("DEL", "tags"), lambda reply: reply == 1)


def aggregations(rig: Rig) -> None:
    """The memory of an aggregation's groups, and that of open cursors."""
    create_indexes(rig, "row", 1, "n NUMERIC")
    rig.fill(["HSET", b"row%d" % n, "n", b"%d" % n, "text", (b"%d" % n).ljust(MIB)] for n in range(300))

    def grouped(count: int, *more: str) -> bytes:
        steps = ["LOAD", "1", "@text", "GROUPBY", "1", "@text", "REDUCE", "COUNT", "0"]
        return pack_command("FT.AGGREGATE", "row0", f"@n:[0 ({count}]", *steps, *more)

    rig.refused("groups of 300 MiB", grouped(300), str(MEMORY_BYTES_MAX))
    rig.row("groups and result of 250 MiB", grouped(125), lambda reply: len(reply) == 126)
    cursor = grouped(125, "WITHCURSOR", "COUNT", "1")
    rig.row("2 cursors of 125 MiB", cursor * 2, succeeded, 2)
    rig.refused("1 more", cursor, "cursor")


def scripts(rig: Rig) -> None:
    """The steps, memory, strings and source of a script, and the number of scripts."""
    rig.refused("an endless script", pack_command("EVAL", "while true do end", "0"), "steps")
    tables = "local t = {} for i = 1, 1e9 do t[i] = {} end"
    rig.refused("endless tables", pack_command("EVAL", tables, "0"), "memory")
    strings = "local t = {} for i = 1, 99 do t[i] = string.rep('x', 2^28 - 9) .. i end"
    rig.refused("strings of 256 MiB", pack_command("EVAL", strings, "0"), "memory")
    store = "for i = 1, 319 do redis.call('SET', i, string.rep('x', 2^20) .. i) end return 1"
    rig.write("a script that writes 319 MiB", pack_command("EVAL", store, "0"), lambda reply: reply == 1)
    longest = dense(b"%b return 1").ljust(MIB)
    rig.write("a source of 1 MiB", pack_command("EVAL", longest, "0"), lambda got: got == 1)
    loads = [pack_command("SCRIPT", "LOAD", dense(b"%%b return %d" % number)) for number in range(34)]
    rig.row("8 MiB of dense scripts", b"".join(loads), succeeded, len(loads))
    rig.write("319 MiB beside them", pack_command("EVAL", store, "0"), lambda reply: reply == 1)
    count = 2 * SCRIPTS_MAX
    many = b"".join(pack_command("EVAL", f"return {n} --{'x' * 8_000}", "0") for n in range(count))
    rig.write(f"{count:,} scripts of 8 KB", many, list(range(count)).__eq__, count)


def libraries(rig: Rig) -> None:
    """The number and the size of function libraries."""
    frame = b"#!lua name=l%d\nredis.register_function('f%d', function() return 1 end) %%b"
    large = [pack_command("FUNCTION", "LOAD", dense(frame % (n, n))) for n in range(18)]
    rig.row("4 MiB of dense libraries", b"".join(large[:-1]), succeeded, len(large) - 1)
    rig.refused("1 more", large[-1], "libraries")
    rig.fill([["FUNCTION", "FLUSH"]])
    small = [pack_command("FUNCTION", "LOAD", frame % (n, n) % (b" " * 3_800)) for n in range(LIBRARIES_MAX)]
    rig.write(f"{LIBRARIES_MAX:,} libraries of 4 KB", b"".join(small), succeeded, LIBRARIES_MAX)


def sessions(rig: Rig) -> None:
    """The number of sessions, and the replies that they keep."""
    opens = b"".join(pack_command("SESSION", "OPEN", b"%d" % n, "3600000") for n in range(SESSIONS_MAX))
    ids: list[bytes] = []
    rig.measure(f"{SESSIONS_MAX:,} sessions", lambda: ids.extend(rig.client.send(opens, SESSIONS_MAX)))

    def keep(number: int) -> Any:
        rig.fill([["SET", "value", bytes([number]) * LONGEST]])
        return rig.client.ask("ONCE", ids[number], "1", "1", "GETDEL", "value")

    def fill_up() -> None:
        kept = next(number for number in range(9) if isinstance(keep(number), Exception))
        expect("the replies that were kept", kept, 4)

    rig.measure("replies of 128 MiB until refused", fill_up, restarts=True)


def clients(rig: Rig) -> None:
    """Users, subscriptions, and the strings of LCS."""
    users = b"".join(pack_command("ACL", "SETUSER", b"u%d" % n, "on", "~*") for n in range(USERS_MAX))
    rig.write(f"{USERS_MAX:,} users", users, succeeded, USERS_MAX)
    rig.refused("a password of 1,025 bytes", pack_command("ACL", "SETUSER", "u0", ">" + "x" * 1025), "1024")
    rig.fill([["MSET", "a", b"ab" * 8_192, "b", b"ba" * 8_192]])
    rig.row("LCS of 16 KiB", pack_command("LCS", "a", "b"), lambda reply: len(reply) == 16_383)

    def subscribe() -> None:
        subscribers = [Client(rig.address) for _ in range(4)]
        for at, one in enumerate(subscribers):
            for some in batches(CHANNELS_MAX):
                names = [b"%d:%0190d" % (at, number) for number in some]
                expect("success", succeeded(one.send(pack_command("SUBSCRIBE", *names), len(names))), True)

    rig.measure("128 MiB of subscriptions", subscribe)

    def connect() -> None:
        many = [Client(rig.address) for _ in range(CLIENTS - 10)]  # the rig has connections too
        expect("the replies", {one.ask("SET", "k", bytes(16_384)) for one in many}, {b"OK"})

    rig.measure(f"{CLIENTS:,} clients", connect)


GROUPS: dict[str, Callable[[Rig], None]] = {
    group.__name__: group
    for group in (
        *(values, commands, arguments, transactions, changes, pages, writes, replies),
        *(lists, sets, zsets, streams, comparisons, keys, cursors, json, search, indexes, aggregations),
        *(scripts, libraries, sessions, clients),
    )
}


def survives(name: str, options: argparse.Namespace, rows: list[list[str]]) -> bool:
    """Run one group on new nodes, and add its rows."""
    began = time.monotonic()
    settings = {"memory-bytes": options.cap_mib * MIB}  # what a node finds in its container
    with LocalCluster(options.nodes, settings=settings) as cluster:
        cap = Cap(cluster, options.cap_mib)
        try:
            rig = Rig(cluster, cap, rows, not options.no_replay)
            GROUPS[name](rig)
            rig.restart(name)
            if options.new_node:
                rig.add_node(name)
        except (BenchError, BalsaError, OSError, TimedOut) as error:
            rows.append([f"{name}: FAILED", "", "", str(max(cap.look()))])
            say(f"{name} has failed at a peak of {rows[-1][-1]} MiB: {error}")
            return False
        finally:
            cap.close()
    say(f"{name} took {time.monotonic() - began:.0f} s")
    return True


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--cap-mib", type=int, default=2048, help="memory of a node (default 2,048)")
    parser.add_argument("--nodes", type=int, default=1, help="size of the cluster (default 1)")
    parser.add_argument(
        "--only", nargs="+", choices=GROUPS, default=GROUPS, help="which groups (default all)"
    )
    parser.add_argument("--no-replay", action="store_true", help="restart only at the end of a group")
    parser.add_argument("--new-node", action="store_true", help="end each group with a new member")
    options = parser.parse_args()
    for line in Machine.inspect(Path(tempfile.gettempdir())).lines():
        print(line)
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    rows: list[list[str]] = []
    results = [survives(name, options, rows) for name in options.only]
    print_rows("command", ["seconds", "others' longest wait, ms", "peak MiB"], rows)
    return 0 if all(results) else 1


if __name__ == "__main__":
    run_main(main)
