"""Commands about the server, answered by the node that gets them."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.local import local, sub
from balsadb.kv.protocol.features import UNSHARED

_HELP: Final = b"loading stale"
_ADMIN: Final = b"admin noscript loading stale"
_OWN: Final = b"slow connection"
_DANGEROUS: Final = b"admin slow dangerous"

COMMAND: Final = (
    sub(b"COUNT", 2, _HELP, b"Return the number of commands", _OWN),
    sub(b"DOCS", -2, _HELP, b"Return what commands do", _OWN),
    sub(b"GETKEYS", -4, _HELP, b"Return the keys among the words of a command", _OWN),
    sub(b"GETKEYSANDFLAGS", -4, _HELP, b"Return the keys of a command and how it uses them", _OWN),
    sub(b"HELP", 2, _HELP, b"Print the subcommands", _OWN),
    sub(b"INFO", -2, _HELP, b"Return how commands are called", _OWN),
    sub(b"LIST", -2, _HELP, b"Return the names of the commands", _OWN),
)
CONFIG: Final = (
    sub(b"GET", -3, _ADMIN, b"Return settings whose names match", _DANGEROUS),
    sub(b"HELP", 2, _HELP, b"Print the subcommands"),
    sub(b"RESETSTAT", 2, _ADMIN, b"Accepted for compatibility", _DANGEROUS),
    sub(b"REWRITE", 2, _ADMIN, b"Refused: a node only reads its config file", _DANGEROUS),
    sub(b"SET", -4, _ADMIN, b"Change settings that programs of Redis expect", _DANGEROUS),
)

SLOWLOG: Final = (
    sub(b"GET", -2, b"admin loading stale", b"Return the newest commands that took long here", _DANGEROUS),
    sub(b"HELP", 2, _HELP, b"Print the subcommands"),
    sub(b"LEN", 2, b"admin loading stale", b"Return how many there are", _DANGEROUS),
    sub(b"RESET", 2, b"admin loading stale", b"Forget them", _DANGEROUS),
)
LATENCY: Final = (
    sub(b"DOCTOR", 2, _ADMIN, b"Say in sentences what took long, and what to do", _DANGEROUS),
    sub(b"HELP", 2, _HELP, b"Print the subcommands"),
    sub(b"HISTOGRAM", -2, _ADMIN, b"Return nothing: commands are not timed one by one", _DANGEROUS),
    sub(b"HISTORY", 3, _ADMIN, b"Return when an event took long, and how long", _DANGEROUS),
    sub(b"LATEST", 2, _ADMIN, b"Return when each event last took long, and the longest time", _DANGEROUS),
    sub(b"RESET", -2, _ADMIN, b"Forget the times of events", _DANGEROUS),
)

_OF_ALL: Final = b"request_policy:all_shards response_policy:agg_min"

COMMANDS: Final = (
    local(
        b"COMMAND",
        -1,
        _HELP,
        b"Describe the commands",
        group=b"server",
        since=b"2.8.13",
        categories=b"slow connection",
        subcommands=COMMAND,
    ),
    local(
        b"CONFIG",
        -2,
        b"",
        b"Read and change settings of the node",
        group=b"server",
        since=b"2.0.0",
        categories=b"slow",
        subcommands=CONFIG,
    ),
    *(
        local(
            name,
            -1,
            b"admin noscript loading stale no_multi",
            summary,
            group=b"server",
            since=b"1.0.0",
            categories=_DANGEROUS,
        )
        for name, summary in (
            (b"BGSAVE", b"Refused: there is nothing to save, and another way to copy everything"),
            (b"SAVE", b"Refused, as BGSAVE is"),
            (b"SHUTDOWN", b"Refused: a node is stopped by a signal"),
        )
    ),
    local(
        b"SLOWLOG",
        -2,
        b"",
        b"Say which commands took long at this node",
        group=b"server",
        since=b"2.2.12",
        categories=b"slow",
        subcommands=SLOWLOG,
        level=UNSHARED,
    ),
    local(
        b"LATENCY",
        -2,
        b"",
        b"Say when commands and the disk took long at this node",
        group=b"server",
        since=b"2.8.13",
        categories=b"slow",
        subcommands=LATENCY,
        level=UNSHARED,
    ),
    local(
        b"MONITOR",
        1,
        b"admin noscript loading stale",
        b"Show every command that clients give to this node",
        group=b"server",
        since=b"1.0.0",
        categories=_DANGEROUS,
        level=UNSHARED,
    ),
    local(
        b"INFO",
        -1,
        b"loading stale",
        b"Describe the node, its clients and its part in the cluster",
        group=b"server",
        since=b"1.0.0",
        categories=b"slow dangerous",
        syntax=b"[section ...]",
    ),
    local(
        b"WAIT",
        3,
        b"blocking",
        b"Return how many other nodes have the connection's writes on disk, as soon as numreplicas have",
        group=b"generic",
        since=b"3.0.0",
        categories=b"slow blocking connection",
        syntax=b"numreplicas timeout",
        tips=_OF_ALL,
    ),
    local(
        b"WAITAOF",
        4,
        b"blocking",
        b"Return whether this node has the connection's writes on its disk, and how many others",
        group=b"generic",
        since=b"7.2.0",
        categories=b"slow blocking connection",
        syntax=b"numlocal numreplicas timeout",
        tips=_OF_ALL,
    ),
    local(
        b"TIME",
        1,
        b"loading stale fast",
        b"Return the node's clock as seconds and microseconds",
        group=b"server",
        since=b"2.6.0",
        categories=b"fast",
    ),
    local(
        b"ROLE",
        1,
        b"noscript loading stale fast",
        b"Say whether the node leads (master) or follows (slave)",
        group=b"server",
        since=b"2.8.12",
        categories=b"admin fast dangerous",
    ),
)
