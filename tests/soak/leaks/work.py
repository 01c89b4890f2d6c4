"""The work of one round. Each `#` becomes a new number, so that what is kept by name grows too.

A round leaves the data as it found it.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Sequence
from typing import NamedTuple

from soak.leaks.client import Client, encode
from soak.leaks.processes import Process, ask_probes
from soak.leaks.rule import Heap

PREPARATION = ("FT.CREATE index ON HASH PREFIX 1 page: SCHEMA text TEXT", "HSET page:1 text word")
WRITES = (
    *("SET s# value", "SET s# other EX 1000", "INCR n#", "HSET h# f# v", "!INCR h#", "RPUSH l# a b"),
    *("SADD t# m#", "ZADD z# 1 m#", 'JSON.SET j# $ {"a":#}', "PUBLISH c# message"),
    *("XADD x# * f v", "XGROUP CREATE x# g 0", "XREADGROUP GROUP g c# STREAMS x# >"),
    *("MULTI", "INCR n#", "EXEC", "EVAL return(redis.call('INCR',KEYS[1])) 1 n#", "BLPOP l# 0"),
)
READS = (
    *("GET s#", "TTL s#", "MGET s# none#", "EXISTS n#", "HGETALL h#", "LRANGE l# 0 -1", "SISMEMBER t# m#"),
    *("ZRANGE z# 0 -1", "JSON.GET j# $.a", "FT.SEARCH index word", "PING", "!UNKNOWN#"),
)
COMMANDS = (*WRITES, *READS, "DEL s# n# h# l# t# z# x# j#")
PIPELINES = 4
REPEATS = 4
"""A pipeline has `COMMANDS` this many times."""


class Visit(NamedTuple):
    """The life of one connection."""

    commands: Sequence[str]
    last_words: bytes = b""
    """The client leaves without a reply to these."""


VISITS = (
    Visit([]),
    Visit(["GET k#", "QUIT"]),
    Visit(["SELECT 1", "SET k# v", "DEL k#"]),
    Visit(["HELLO 3 SETNAME c#", "CLIENT SETINFO LIB-NAME l#", "DEL k#"]),
    Visit(["HELLO 3", "CLIENT TRACKING ON BCAST PREFIX p#"]),
    Visit(["SUBSCRIBE c#", "PSUBSCRIBE c#*"]),
    Visit(["WATCH k#", "MULTI", "SET k# v"]),
    Visit(["PING"], encode("BLPOP k000000 0")),
    Visit(["PING"], encode("XREAD BLOCK 0 STREAMS k000000 $")),
    Visit(["PING"], encode("SET k value")[:-4]),
)
WAVES = 4
WAVE = 4 * VISITS
"""These connections are open at the same time."""

_numbers = itertools.count(100_000)


def _numbered(commands: Sequence[str]) -> list[str]:
    number = str(next(_numbers))
    return [command.replace("#", number) for command in commands]


def run_on_each(clients: list[Client], commands: Sequence[str], repeats: int = 1) -> None:
    """Send one pipeline on each connection, and await all replies."""
    for client in clients:
        client.send([command for _ in range(repeats) for command in _numbered(commands)])
    for client in clients:
        client.await_replies()


def _send_commands(_processes: list[Process], clients: list[Client]) -> None:
    for _ in range(PIPELINES):
        run_on_each(clients, COMMANDS, REPEATS)


def _come_and_go(processes: list[Process], _clients: list[Client]) -> None:
    for wave in range(WAVES):
        visitors = [(Client(process.address), visit) for visit in WAVE for process in processes]
        for client, visit in visitors:
            client.send(_numbered(visit.commands))
        for client, visit in visitors:
            client.await_replies()
            client.socket.sendall(visit.last_words.replace(b"000000", b"%d" % next(_numbers)))
        ask_probes(processes, "age")
        for client, _ in visitors:
            client.close(resets=wave % 2 == 1)


class Work(NamedTuple):
    operation: str
    run_round: Callable[[list[Process], list[Client]], None]
    """Is given one lasting connection to each process."""
    operations: int
    """How many each process gets in a round."""
    limit: Heap
    """What one operation may leave behind."""


EACH_COMMAND = Work("command", _send_commands, PIPELINES * REPEATS * len(COMMANDS), Heap(0.1, 10))
EACH_CONNECTION = Work("connection", _come_and_go, WAVES * len(WAVE), Heap(0.25, 25))
