"""Commands about the server, such as INFO and CONFIG. The receiving node answers them itself."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.protocol.features import PLAIN, UNSHARED

_server = Family("server", level=PLAIN)

_HELP: Final = "loading stale"
_ADMIN: Final = "admin noscript loading stale"
_OWN: Final = "slow connection"
_DANGEROUS: Final = "admin slow dangerous"

COMMAND: Final = (
    sub("COUNT", 2, _HELP, "Return the number of commands", _OWN),
    sub("DOCS", -2, _HELP, "Return what commands do", _OWN),
    sub("GETKEYS", -4, _HELP, "Return the keys among the words of a command", _OWN),
    sub("GETKEYSANDFLAGS", -4, _HELP, "Return the keys of a command and how it uses them", _OWN),
    sub("HELP", 2, _HELP, "Print the subcommands", _OWN),
    sub("INFO", -2, _HELP, "Return how commands are called", _OWN),
    sub("LIST", -2, _HELP, "Return the names of the commands", _OWN),
)
CONFIG: Final = (
    sub("GET", -3, _ADMIN, "Return settings whose names match", _DANGEROUS),
    sub("HELP", 2, _HELP, "Print the subcommands"),
    sub("RESETSTAT", 2, _ADMIN, "Accepted for compatibility", _DANGEROUS),
    sub("REWRITE", 2, _ADMIN, "Refused: a node only reads its config file", _DANGEROUS),
    sub("SET", -4, _ADMIN, "Change settings that programs of Redis expect", _DANGEROUS),
)

SLOWLOG: Final = (
    sub("GET", -2, "admin loading stale", "Return the newest commands that took long here", _DANGEROUS),
    sub("HELP", 2, _HELP, "Print the subcommands"),
    sub("LEN", 2, "admin loading stale", "Return how many there are", _DANGEROUS),
    sub("RESET", 2, "admin loading stale", "Forget them", _DANGEROUS),
)
LATENCY: Final = (
    sub("DOCTOR", 2, _ADMIN, "Say in sentences what took long, and what to do", _DANGEROUS),
    sub("HELP", 2, _HELP, "Print the subcommands"),
    sub("HISTOGRAM", -2, _ADMIN, "Return nothing: commands are not timed one by one", _DANGEROUS),
    sub("HISTORY", 3, _ADMIN, "Return when an event took long, and how long", _DANGEROUS),
    sub("LATEST", 2, _ADMIN, "Return when each event last took long, and the longest time", _DANGEROUS),
    sub("RESET", -2, _ADMIN, "Forget the times of events", _DANGEROUS),
)


_server.command(
    "COMMAND",
    -1,
    "2.8.13",
    "loading stale",
    summary="Describe the commands",
    categories="connection",
    subcommands=COMMAND,
)
_server.command("CONFIG", -2, "2.0.0", "", summary="Read and change settings of the node", subcommands=CONFIG)
_server.command(
    "BGSAVE",
    -1,
    "1.0.0",
    "admin noscript loading stale no_multi",
    summary="Refused: there is nothing to save, and another way to copy everything",
    categories="admin dangerous",
)
_server.command(
    "SAVE",
    -1,
    "1.0.0",
    "admin noscript loading stale no_multi",
    summary="Refused, as BGSAVE is",
    categories="admin dangerous",
)
_server.command(
    "SHUTDOWN",
    -1,
    "1.0.0",
    "admin noscript loading stale no_multi",
    summary="Refused: a node is stopped by a signal",
    categories="admin dangerous",
)
_server.command(
    "SLOWLOG",
    -2,
    "2.2.12",
    "",
    summary="Report the slow commands of this node",
    level=UNSHARED,
    subcommands=SLOWLOG,
)
_server.command(
    "LATENCY",
    -2,
    "2.8.13",
    "",
    summary="Report latency spikes of commands and the disk on this node",
    level=UNSHARED,
    subcommands=LATENCY,
)
_server.command(
    "MONITOR",
    1,
    "1.0.0",
    "admin noscript loading stale",
    summary="Show every command that clients give to this node",
    categories="admin dangerous",
    level=UNSHARED,
)
_server.command(
    "INFO",
    -1,
    "1.0.0",
    "loading stale",
    "",
    "[section ...]",
    "Describe the node, its clients and its part in the cluster",
    categories="dangerous",
)
_server.command(
    "WAIT",
    3,
    "3.0.0",
    "blocking",
    "",
    "numreplicas timeout",
    "Return how many other nodes have the connection's writes on disk, as soon as numreplicas have",
    group="generic",
    categories="connection -keyspace",
    tips="request_policy:all_shards response_policy:agg_min",
)
_server.command(
    "WAITAOF",
    4,
    "7.2.0",
    "blocking",
    "",
    "numlocal numreplicas timeout",
    "Return whether this node has the connection's writes on its disk, and how many others",
    group="generic",
    categories="connection -keyspace",
    tips="request_policy:all_shards response_policy:agg_min",
)
_server.command(
    "TIME", 1, "2.6.0", "loading stale fast", summary="Return the node's clock as seconds and microseconds"
)
_server.command(
    "ROLE",
    1,
    "2.8.12",
    "noscript loading stale fast",
    summary="Say whether the node leads (master) or follows (slave)",
    categories="admin dangerous",
)

COMMANDS: Final = _server.commands
