"""ACL: the subcommands that the node answers locally, and the names of those that go to the replica."""

from __future__ import annotations

from secrets import token_hex
from typing import Final

from balsadb.kv.apply.permissions import commands_of
from balsadb.kv.commands.spec import CATEGORIES
from balsadb.kv.commands.table import COMMANDS
from balsadb.protocol.errors import NOT_AN_INTEGER, unknown_command, wrong_arity
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, ErrorReply, MapReply, Reply
from balsadb.server.clients.commands.subcommands import Container, fits
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import shown, word

CHANGES: Final = frozenset({b"SETUSER", b"DELUSER"})
"""Subcommands that change the users."""
READS: Final = frozenset({b"DRYRUN", b"GETUSER", b"LIST", b"USERS"})
"""Subcommands that the state machine answers."""
PASSWORD_BITS: Final = 256
PASSWORD_BITS_MAX: Final = 4096
LOG_ENTRIES: Final = 10
"""How many entries ACL LOG returns by default."""

_ARITIES: Final = {subcommand.name: subcommand.arity for subcommand in COMMANDS[b"ACL"].subcommands}
_BAD_BITS: Final = ErrorReply(
    b"ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to %d"
    % PASSWORD_BITS_MAX
)


def refuse_arity(argv: list[bytes]) -> ErrorReply | None:
    """Return the arity error for an ACL subcommand in `CHANGES` or `READS`, or None if the arity is right."""
    name = word(argv[1])
    return None if fits(_ARITIES[name], len(argv)) else wrong_arity(b"acl|" + name)


def _cat(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        return wrong_arity(b"acl|cat")
    if len(argv) == 2:
        return list(CATEGORIES)
    category = argv[2].lower()
    if category not in CATEGORIES:
        return ErrorReply(b"ERR Unknown category '%b'" % shown(argv[2]))
    return [*sorted(name.lower() for name in commands_of(b"@" + category))]


def _generate(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        return wrong_arity(b"acl|genpass")
    bits = PASSWORD_BITS if len(argv) == 2 else integer(argv[2])
    if bits is None:
        return NOT_AN_INTEGER
    if not 0 < bits <= PASSWORD_BITS_MAX:
        return _BAD_BITS
    digits = -(-bits // 4)
    return token_hex(-(-digits // 2))[:digits].encode()


def _log(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        return wrong_arity(b"acl|log")
    entries = view.registry.acl_log.entries
    if len(argv) == 3 and word(argv[2]) == b"RESET":
        entries.clear()
        return OK
    count = LOG_ENTRIES if len(argv) == 2 else integer(argv[2])
    if count is None:
        return NOT_AN_INTEGER
    return [
        MapReply(
            [
                (b"count", entry.count),
                *zip((b"reason", b"context", b"object", b"username"), entry.what, strict=True),
                (b"age-seconds", max(0, view.wall_ms() - entry.updated_ms) / 1000),
                (b"client-info", entry.client),
                (b"entry-id", entry.number),
                (b"timestamp-created", entry.created_ms),
                (b"timestamp-last-updated", entry.updated_ms),
            ]
        )
        for entry in [*entries][: max(0, count)]
    ]


def _who_am_i(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return client.user


def _elsewhere(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    # Unreachable: the dispatcher sends the subcommands in `CHANGES` and `READS` to the replica.
    return unknown_command(argv)


ACL: Final = Container(
    b"ACL",
    {
        b"CAT": _cat,
        b"GENPASS": _generate,
        b"LOG": _log,
        b"WHOAMI": _who_am_i,
        **dict.fromkeys(CHANGES | READS, _elsewhere),
    },
)
