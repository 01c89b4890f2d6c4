"""Commands about a client's connection, such as HELLO and CLIENT. The receiving node answers them itself."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.protocol.features import PLAIN, UNSHARED

_connection = Family("connection", level=PLAIN)

_MUTE: Final = "noscript loading stale"
_ADMIN: Final = "admin noscript loading stale"
_HELP: Final = "loading stale"
_OWN: Final = "slow connection"
_OTHERS: Final = "admin slow dangerous connection"

CLIENT: Final = (
    sub("CACHING", 3, _MUTE, "Say whether the keys count that the next command reads: YES or NO", _OWN),
    sub("GETNAME", 2, _MUTE, "Return the connection's name", _OWN),
    sub("GETREDIR", 2, _MUTE, "Return which client is told of changed keys instead", _OWN),
    sub("HELP", 2, _HELP, "Print the subcommands", _OWN),
    sub("ID", 2, _MUTE, "Return the connection's number", _OWN),
    sub("INFO", 2, _MUTE, "Describe the connection", _OWN),
    sub("KILL", -3, _ADMIN, "Close connections of this node", _OTHERS, level=UNSHARED),
    sub("LIST", -2, _ADMIN, "Describe the connections of this node", _OTHERS),
    sub("NO-EVICT", 3, _ADMIN, "Accepted for compatibility", _OTHERS),
    sub("NO-TOUCH", 3, _MUTE, "Accepted for compatibility", _OWN),
    sub("PAUSE", -3, _ADMIN, "Let the clients of this node wait for a while", _OTHERS, level=UNSHARED),
    sub("REPLY", 3, _MUTE, "Choose whether commands get replies: ON, OFF, or SKIP for the next one", _OWN),
    sub("SETINFO", 4, _MUTE, "Say which client library is connected", _OWN),
    sub("SETNAME", 3, _MUTE, "Name the connection", _OWN),
    sub("TRACKING", -3, _MUTE, "Let the client hear when keys change that it has read: ON or OFF", _OWN),
    sub("TRACKINGINFO", 2, _MUTE, "Return what the client wants to hear of keys", _OWN),
    sub("UNBLOCK", -3, _ADMIN, "End the wait of a client's command", _OTHERS),
    sub("UNPAUSE", 2, _ADMIN, "Let them go on", _OTHERS, level=UNSHARED),
)

_connection.command("PING", -1, "1.0.0", "fast", "", "[message]", "Answer PONG, or the argument")
_connection.command("ECHO", 2, "1.0.0", "loading stale fast", "", "message", "Answer the argument")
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
    "AUTH", -2, "1.0.0", "noscript loading stale fast no_auth allow_busy", "", "[username] password", "Log in"
)
_connection.command(
    "QUIT",
    -1,
    "1.0.0",
    "noscript loading stale fast no_auth allow_busy",
    summary="Close the connection after all replies",
)
_connection.command(
    "RESET",
    1,
    "6.2.0",
    "noscript loading stale fast no_auth allow_busy",
    summary="Reset the connection to its initial state",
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
_connection.command("CLIENT", -2, "2.4.0", "", summary="Describe and name connections", subcommands=CLIENT)

COMMANDS: Final = _connection.commands
