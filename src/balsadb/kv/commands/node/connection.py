"""Commands about a client's connection, such as HELLO and CLIENT. The receiving node answers them itself."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.protocol.features import UNSHARED

_connection = Family("connection", level=1)

_MUTE: Final = "noscript loading stale"
_ADMIN: Final = "admin noscript loading stale"
_HELP: Final = "loading stale"
_OWN: Final = "slow connection"
_OTHERS: Final = "admin slow dangerous connection"

CLIENT: Final = (
    sub("CACHING", 3, _MUTE, "Choose whether to track the keys that the next command reads", _OWN),
    sub("GETNAME", 2, _MUTE, "Return the connection's name", _OWN),
    sub("GETREDIR", 2, _MUTE, "Return the id of the client to which invalidations are redirected", _OWN),
    sub("HELP", 2, _HELP, "Print the subcommands", _OWN),
    sub("ID", 2, _MUTE, "Return the connection's client id", _OWN),
    sub("INFO", 2, _MUTE, "Describe the connection", _OWN),
    sub(
        "KILL",
        -3,
        _ADMIN,
        "Close this node's client connections that match the filters",
        _OTHERS,
        level=UNSHARED,
    ),
    sub("LIST", -2, _ADMIN, "List this node's client connections", _OTHERS),
    sub("NO-EVICT", 3, _ADMIN, "Set or clear the no-evict flag, which has no effect", _OTHERS),
    sub("NO-TOUCH", 3, _MUTE, "Set or clear the no-touch flag, which has no effect", _OWN),
    sub(
        "PAUSE",
        -3,
        _ADMIN,
        "Suspend all commands, or only writes, for a given time; only on a single node",
        _OTHERS,
        level=UNSHARED,
    ),
    sub("REPLY", 3, _MUTE, "Choose whether commands get replies: ON, OFF, or SKIP for the next one", _OWN),
    sub("SETINFO", 4, _MUTE, "Set the name or version of the connection's client library", _OWN),
    sub("SETNAME", 3, _MUTE, "Set the connection's name", _OWN),
    sub("TRACKING", -3, _MUTE, "Turn key tracking for client-side caching on or off", _OWN),
    sub("TRACKINGINFO", 2, _MUTE, "Return the connection's key tracking settings", _OWN),
    sub("UNBLOCK", -3, _ADMIN, "Unblock a client that is waiting in a blocking command", _OTHERS),
    sub("UNPAUSE", 2, _ADMIN, "Resume clients after CLIENT PAUSE", _OTHERS, level=UNSHARED),
)

CLERK: Final = (
    sub("DISCARD", 2, _MUTE, "End a transaction that was only sent to be checked", _OWN, level=UNSHARED),
    sub(
        "HELLO",
        2,
        _MUTE,
        "Return the tag of the node's errors, the members, the user and the shards",
        _OWN,
        level=UNSHARED,
    ),
    sub("HELP", 2, _HELP, "Print the subcommands", _OWN, level=UNSHARED),
    sub("LEASES", 2, _MUTE, "Let the leader answer reads under a lease", _OWN, level=UNSHARED),
    sub("LEAVE", 2, _MUTE, "Treat long reads as after a half-close", _OWN, level=UNSHARED),
    sub("POSITIONS", 2, _MUTE, "Tell a subscriber its position in the log", _OWN, level=UNSHARED),
    sub("READ", -5, _MUTE, "Run a read that the client confirms with followers", _OWN, level=UNSHARED),
    sub("RESUME", -3, _MUTE, "Return a subscriber's messages since a position", _OWN, level=UNSHARED),
    sub("TERM", 2, _MUTE, "Return the Raft term, to confirm a read", _OWN, level=UNSHARED),
    sub("WATCH", -4, _MUTE, "Make a transaction depend on revisions of keys", _OWN, level=UNSHARED),
)

_connection.command("PING", -1, "1.0.0", "fast", "", "[message]", "Return PONG, or the message if given")
_connection.command("ECHO", 2, "1.0.0", "loading stale fast", "", "message", "Return the given message")
_connection.command(
    "HELLO",
    -1,
    "6.0.0",
    "noscript loading stale fast no_auth allow_busy",
    "",
    "[protover [AUTH username password] [SETNAME name]]",
    "Choose the protocol version and describe the server",
)
_connection.command(
    "AUTH",
    -2,
    "1.0.0",
    "noscript loading stale fast no_auth allow_busy",
    "",
    "[username] password",
    "Authenticate the connection",
)
_connection.command(
    "QUIT",
    -1,
    "1.0.0",
    "noscript loading stale fast no_auth allow_busy",
    summary="Close the connection once all pending replies are sent",
)
_connection.command(
    "RESET",
    1,
    "6.2.0",
    "noscript loading stale fast no_auth allow_busy",
    summary="Reset the connection to its initial state",
)
_connection.command(
    "HEARTBEAT",
    1,
    "0.4.0",
    "noscript loading stale fast no_multi",
    summary="Ask for heartbeats while the connection waits, and for its writes to apply without gaps",
    level=UNSHARED,
)
_connection.command(
    "SELECT",
    2,
    "1.0.0",
    "loading stale fast",
    "",
    "index",
    "Choose the database for the commands that follow",
)
_connection.command(
    "CLIENT", -2, "2.4.0", "", summary="Inspect and manage client connections", subcommands=CLIENT
)
_connection.command(
    "CLERK",
    -2,
    "0.5.0",
    "",
    summary="The protocol between a node and BalsaDB's own clients",
    subcommands=CLERK,
    level=UNSHARED,
)

COMMANDS: Final = _connection.commands
