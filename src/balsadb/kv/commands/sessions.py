"""SESSION and ONCE: commands that run exactly once, however often they are sent (rules S1, S2)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.session_record import CommandRecord, checksum_of
from balsadb.kv.state.sessions import Session
from balsadb.protocol.errors import (
    BAD_NONCE,
    BAD_SEQUENCE,
    BAD_TTL,
    EXEC_WITHOUT_MULTI,
    NOT_ONCE,
    OVER_BUDGET,
    unknown_subcommand,
    wrong_arity,
)
from balsadb.protocol.limits import (
    NAME_BYTES_MAX,
    SESSION_NONCE_BYTES_MAX,
    SESSION_TTL_MS_MAX,
    SESSION_TTL_MS_MIN,
)
from balsadb.protocol.numbers import integer, sequence_number
from balsadb.protocol.reply import OK, Blocked, ErrorReply, Reply, Status
from balsadb.protocol.wrappers import HEADER_ARGUMENTS, is_once, unwrap_once

_sessions = Family("sessions", level=1)


LAST: Final = b"!"
"""A suffix of ONCE's `ack` argument that marks the final attempt of a blocking command, after its timeout.

The session stores that attempt's reply, so that an earlier attempt still in flight can't pop an element for a
client that has stopped waiting.
"""

_OK: Final = OK  # module-level aliases: mypyc looks up an imported name on every use
_NOT_ONCE: Final = NOT_ONCE
_OVER_BUDGET: Final = OVER_BUDGET
_EXEC_BYTES: Final = len(EXEC)


def run_once(space: Keyspace, header: list[bytes], checksum: bytes, run: Callable[[], Reply] | None) -> Reply:
    """Call `run` and store its reply, unless the session refuses the attempt or has a reply for it already.

    `header` starts with ONCE, the session id, the sequence number and the acknowledged sequence number.
    `checksum` tells a retry from another command. Without `run` and `checksum`, the command is the one that
    follows the header in the log entry.
    """
    sessions = space.state.sessions
    sequence = sequence_number(header[2])
    ack_word = header[3]
    if ack_word == sessions.ack_word:
        ack = sessions.ack
    elif ack_word == header[2]:
        ack = sequence
    else:
        ack = sessions.ack = sequence_number(ack_word.removesuffix(LAST))
        sessions.ack_word = ack_word
    if not sequence or not ack:
        return BAD_SEQUENCE
    keeps_all = space.features.kept_replies
    position = space.position
    found = sessions.attempt(header[1], sequence, ack, (space.index, position), keeps_all)
    if not isinstance(found, Session):
        if isinstance(found, CommandRecord):
            return found.repeat(checksum or checksum_of(header[HEADER_ARGUMENTS:]))
        if space.features.evicted_sessions:
            sessions.evict()  # makes room for the retry
        return found
    reply = space.inside(space, header[HEADER_ARGUMENTS:], _NOT_ONCE) if run is None else run()
    if reply is not _OK and type(reply) is not int:
        if isinstance(reply, Blocked) and ack_word.endswith(LAST):
            reply = reply.otherwise
        if reply is _OVER_BUDGET or isinstance(reply, Blocked):
            return reply  # the command has not run, so its sequence number stays free for a retry
    space.spent += sessions.keep(found, sequence, checksum, position, reply, keeps_all)
    return reply


@_sessions.command(
    "ONCE", -5, "0.1.0", "write noscript fast no_multi", "", "id sequence ack command [argument ...]"
)
def once(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a command exactly once in a session, however often it is sent."""
    name = argv[HEADER_ARGUMENTS]
    if len(name) == _EXEC_BYTES and name.upper() == EXEC:
        # This EXEC has no MULTI: after a MULTI, the node would have logged ONCE.EXEC instead of ONCE.
        return EXEC_WITHOUT_MULTI
    return run_once(space, argv, b"", None)


def last_attempt(argv: list[bytes]) -> list[bytes] | None:
    """Return a timed-out blocking ONCE marked as its final attempt; None if `argv` is not a ONCE.

    The session stores the final attempt's reply, so that an earlier attempt can no longer pop an element.
    """
    if not is_once(argv[0]):
        return None
    return [*argv[:3], argv[3].removesuffix(LAST) + LAST, *unwrap_once(argv)]


def session(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `SESSION OPEN nonce ttl-ms | KEEPALIVE id [ack] | CLOSE id | INFO id | HELP`."""
    name = argv[1].upper() if len(argv[1]) <= NAME_BYTES_MAX else b""
    found = _SUBCOMMANDS.get(name)
    if found is None:
        return unknown_subcommand(b"SESSION", argv[1])
    if name == b"KEEPALIVE" and len(argv) == 4 and space.features.kept_replies:
        return _acknowledge(space, argv)
    if len(argv) != abs(found.arity):
        return wrong_arity(b"session|" + name)
    sessions, revision = space.state.sessions, (space.index, space.position)
    match name:
        case b"OPEN":
            return _open(space, argv)
        case b"KEEPALIVE":
            refusal = sessions.keep_alive(argv[2], revision)
            return OK if refusal is None else refusal
        case b"CLOSE":
            return sessions.close(argv[2]) or OK
        case b"INFO":
            return sessions.describe(argv[2])
    lines = [b"SESSION <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    for subcommand in SESSION:
        lines += [subcommand.name, b"    %b." % subcommand.summary]
    return [Status(line) for line in lines]


def _acknowledge(space: Keyspace, argv: list[bytes]) -> Reply:
    ack = sequence_number(argv[3])
    if not ack:
        return BAD_SEQUENCE
    return space.state.sessions.keep_alive(argv[2], (space.index, space.position), ack) or OK


def _open(space: Keyspace, argv: list[bytes]) -> Reply:
    nonce, ttl_ms = argv[2], integer(argv[3])
    if not 1 <= len(nonce) <= SESSION_NONCE_BYTES_MAX:
        return BAD_NONCE
    if ttl_ms is None or not SESSION_TTL_MS_MIN <= ttl_ms <= SESSION_TTL_MS_MAX:
        return BAD_TTL
    reply = space.state.sessions.open(nonce, ttl_ms, (space.index, space.position))
    if not isinstance(reply, ErrorReply):
        space.spent += len(reply)
    if space.features.evicted_sessions:
        space.state.sessions.evict()
    return reply


_FAST: Final = "noscript fast"
_CHANGE: Final = "write fast"

SESSION: Final = (
    sub("CLOSE", 3, _FAST, "End a session; its sequence numbers never run again", _CHANGE, syntax="id"),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub("INFO", 3, _FAST, "Return time left, floor and kept replies of a session", _CHANGE, syntax="id"),
    sub("KEEPALIVE", -3, _FAST, "Let a session live for another ttl", _CHANGE, syntax="id [ack]"),
    sub(
        "OPEN",
        4,
        _FAST,
        "Return the id of a new session, or of the living one with this nonce",
        "write fast",
        syntax="nonce ttl-ms",
    ),
)
_SUBCOMMANDS: Final = {subcommand.name: subcommand for subcommand in SESSION}


_sessions.command(
    "SESSION",
    -2,
    "0.1.0",
    "write noscript fast no_multi",
    summary="Manage the sessions in which ONCE runs commands exactly once",
    handler=session,
    subcommands=SESSION,
)

COMMANDS: Final = _sessions.commands
