"""Replies and small parsers that the local commands share, with Redis' wording."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from balsadb.protocol import errors as refusals
from balsadb.protocol.reply import ErrorReply, MultiReply, Reply, Status
from balsadb.resp import parser

PONG: Final = Status(b"PONG")

SHOWN_BYTES_MAX: Final = 128
"""An error reply quotes at most this many bytes of a client's argument, as in Redis."""
WORD_BYTES_MAX: Final = 64
"""Upper bound on the length of option, subcommand and INFO section names. A longer argument can't be such a
name, so it is not converted to upper case."""
_INSTEAD: Final = {
    b"MIGRATE": b"a log entry can't wait for another server: use DUMP and RESTORE, or balsadb export",
    b"RESTORE-ASKING": b"slots move only by balsadb shard spread: use RESTORE",
    b"PFDEBUG": b"it looks into Redis itself: use PFCOUNT, or GET for the registers",
    b"PFSELFTEST": b"it tests Redis itself: use PFADD and PFCOUNT",
}
"""Redis key commands that will never be supported, each with the reason and an alternative."""
_PRINTABLE: Final = bytes(byte if 32 <= byte < 127 else ord(".") for byte in range(256))


def shown(text: bytes) -> bytes:
    """Make a client's argument safe to quote in an error reply: truncated and without control bytes."""
    return text[:SHOWN_BYTES_MAX].translate(_PRINTABLE)


_TOO_LARGE: Final = {
    parser.TOO_MANY_ARGUMENTS: refusals.too_large(b"a command", parser.ARGUMENTS_MAX, b"arguments"),
    parser.ARGUMENT_TOO_LONG: refusals.too_large(b"an argument", parser.BULK_BYTES_MAX, b"bytes"),
    parser.COMMAND_TOO_LONG: refusals.too_large(b"a command", parser.COMMAND_BYTES_MAX, b"bytes"),
    parser.NO_MEMORY: ErrorReply(
        b"TRYAGAIN too many large commands are arriving at this node; nothing was done", by_node=True
    ),
}
"""The error replies for commands that the parser discarded because they exceeded a size or memory limit."""


def unknown_command(argv: list[bytes]) -> ErrorReply:
    """Return Redis' error for an unknown command, with a hint at what to use instead."""
    if argv and argv[0] in _TOO_LARGE:
        return _TOO_LARGE[argv[0]]
    text = refusals.unknown_command(argv).text
    instead = _INSTEAD.get(word(argv[0]) if argv else b"", b"COMMAND LIST names those that it has")
    return ErrorReply(text + b"(BalsaDB has no such command; %b)" % instead)


def tagged(reply: Reply, tag: bytes) -> Reply:
    """Put a connection's tag before a reply that the node gives itself, if that is an error (rule S11)."""
    if isinstance(reply, MultiReply):  # an error about one channel is among a command's replies
        return MultiReply(
            [
                tagged(one, tag) if isinstance(one, ErrorReply) and one.by_node else one
                for one in reply.replies
            ]
        )
    return replace(reply, text=tag + reply.text) if isinstance(reply, ErrorReply) else reply


def word(argument: bytes) -> bytes:
    """Upper-case an argument to match it against option names; an overlong argument is only truncated."""
    if len(argument) > WORD_BYTES_MAX:
        return argument[: WORD_BYTES_MAX + 1]
    return argument.upper()


def is_plain(text: bytes) -> bool:
    """Return whether `text` is printable ASCII without spaces, as CLIENT LIST's format requires of names."""
    return not text or (text.isascii() and min(text) > 32 and max(text) < 127)
