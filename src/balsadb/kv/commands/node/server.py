"""Commands about the server, such as INFO and CONFIG. The receiving node answers them itself."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.protocol.features import UNSHARED

_server = Family("server", level=1)

_HELP: Final = "loading stale"
_ADMIN: Final = "admin noscript loading stale"
_OWN: Final = "slow connection"
_DANGEROUS: Final = "admin slow dangerous"

COMMAND: Final = (
    sub("COUNT", 2, _HELP, "Return the number of commands", _OWN),
    sub("DOCS", -2, _HELP, "Return the documentation of commands", _OWN),
    sub("GETKEYS", -4, _HELP, "Extract the key names from a full command", _OWN),
    sub("GETKEYSANDFLAGS", -4, _HELP, "Extract the key names and access flags from a full command", _OWN),
    sub("HELP", 2, _HELP, "Print the subcommands", _OWN),
    sub("INFO", -2, _HELP, "Return the arity, flags and key positions of commands", _OWN),
    sub("LIST", -2, _HELP, "Return the names of the commands", _OWN),
)
CONFIG: Final = (
    sub("GET", -3, _ADMIN, "Return the configuration parameters that match the patterns", _DANGEROUS),
    sub("HELP", 2, _HELP, "Print the subcommands"),
    sub("RESETSTAT", 2, _ADMIN, "Reset the counters that INFO shows on this node", _DANGEROUS),
    sub("REWRITE", 2, _ADMIN, "Return an error: a node never writes its config file", _DANGEROUS),
    sub("SET", -4, _ADMIN, "Set Redis configuration parameters; some have no effect", _DANGEROUS),
)

SLOWLOG: Final = (
    sub("GET", -2, "admin loading stale", "Return this node's newest slow log entries", _DANGEROUS),
    sub("HELP", 2, _HELP, "Print the subcommands"),
    sub("LEN", 2, "admin loading stale", "Return the number of slow log entries", _DANGEROUS),
    sub("RESET", 2, "admin loading stale", "Clear the slow log", _DANGEROUS),
)
LATENCY: Final = (
    sub("DOCTOR", 2, _ADMIN, "Return a human-readable latency report with advice", _DANGEROUS),
    sub("HELP", 2, _HELP, "Print the subcommands"),
    sub("HISTOGRAM", -2, _ADMIN, "Return an empty map: no per-command histograms are kept", _DANGEROUS),
    sub("HISTORY", 3, _ADMIN, "Return the timestamps and latencies of an event's spikes", _DANGEROUS),
    sub("LATEST", 2, _ADMIN, "Return the latest and the highest latency spike of each event", _DANGEROUS),
    sub("RESET", -2, _ADMIN, "Clear the latency samples of the given events, or of all events", _DANGEROUS),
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
    "BGREWRITEAOF",
    1,
    "1.0.0",
    "admin noscript loading stale",
    summary="Take a checkpoint on this node, and compact its log",
    categories="admin dangerous",
    level=5,
)
_server.command(
    "BGSAVE",
    -1,
    "1.0.0",
    "admin noscript loading stale",
    summary="Write a backup to the `--backup-dir` of this node; an error without one",
    categories="admin dangerous",
)
_server.command(
    "SAVE",
    -1,
    "1.0.0",
    "admin noscript loading stale no_multi",
    summary="Return an error: writes are already durable; use `balsadb backup` for a copy",
    categories="admin dangerous",
)
_server.command(
    "LASTSAVE",
    1,
    "1.0.0",
    "loading stale fast",
    summary="Return the Unix time of the newest backup in a `--backup-dir`, or else of this node's start",
    categories="admin dangerous",
    level=UNSHARED,
)
_server.command(
    "SHUTDOWN",
    -1,
    "1.0.0",
    "admin noscript loading stale no_multi",
    summary="Return an error: stop a node with SIGTERM instead",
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
    "MODULE",
    -2,
    "4.0.0",
    "",
    summary="List the built-in features that Redis has in modules",
    level=5,
    subcommands=(
        sub("HELP", 2, _HELP, "Print the subcommands", level=5),
        sub("LIST", 2, "admin noscript", "Return ReJSON and search", _DANGEROUS, level=5),
    ),
)
_server.command(
    "MONITOR",
    1,
    "1.0.0",
    "admin noscript loading stale",
    summary="Stream the commands that this node receives from clients",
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
    "Return information and statistics about this node",
    categories="dangerous",
)
_server.command(
    "WAIT",
    3,
    "3.0.0",
    "blocking",
    "",
    "numreplicas timeout",
    "Wait until numreplicas other nodes have the connection's writes on disk, and return how many do",
    group="generic",
    categories="connection -keyspace",
)
_server.command(
    "WAITAOF",
    4,
    "7.2.0",
    "blocking",
    "",
    "numlocal numreplicas timeout",
    "Wait until the connection's writes are on disk locally and on other nodes, and return both counts",
    group="generic",
    categories="connection -keyspace",
)
_server.command(
    "TIME", 1, "2.6.0", "loading stale fast", summary="Return the node's clock as seconds and microseconds"
)
_server.command(
    "ROLE",
    1,
    "2.8.12",
    "noscript loading stale fast",
    summary="Return this node's replication role: master (leader) or slave (follower)",
    categories="admin dangerous",
)

COMMANDS: Final = _server.commands
