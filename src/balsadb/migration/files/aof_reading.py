"""Parses an append-only file into the commands that Redis would run when loading it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.kv.rdb.reader import BadPayloadError
from balsadb.migration.files.input import Input, TruncatedError

_LINE_BYTES_MAX: Final = 1_024


class UnfinishedError(Exception):
    """The AOF ends inside a command or transaction. Redis would load everything before that point."""

    def __init__(self, offset: int) -> None:
        self.offset = offset
        """The offset of the incomplete command or transaction."""


def is_aof(source: Input) -> bool:
    """Return whether the next bytes of the input start an AOF command or a timestamp annotation."""
    return source.peek(1) == b"*" or b"#TS:".startswith(source.peek(4) or b" ")


def read_commands(source: Input) -> Iterator[list[bytes]]:
    """Yield commands with upper-case names; a transaction's commands only once its EXEC is read.

    Raises DataError and UnfinishedError.
    """
    queued: list[list[bytes]] | None = None
    start = source.offset
    try:
        while first := source.peek(1):
            if queued is None:
                start = source.offset
            if first == b"#":
                source.line(_LINE_BYTES_MAX)
                continue
            argv = _read_command(source)
            if argv[0] == b"MULTI":
                queued = queued or []
            elif argv[0] in (b"EXEC", b"DISCARD"):
                yield from (queued or ()) if argv[0] == b"EXEC" else ()
                queued = None
            elif queued is None:
                yield argv
            else:
                queued.append(argv)
    except TruncatedError:
        raise UnfinishedError(start) from None
    except BadPayloadError as error:
        raise source.damaged(error, ". `redis-check-aof --fix` removes all from here on") from None
    if queued is not None:
        raise UnfinishedError(start)


def _read_command(source: Input) -> list[bytes]:
    argv: list[bytes] = []
    for _ in range(_read_number(source, b"*")):
        argv.append(source.take(_read_number(source, b"$")))
        if source.take(2) != b"\r\n":
            raise BadPayloadError("an argument has another length than it says")
    if not argv:
        raise BadPayloadError("a command has no name")
    argv[0] = argv[0].upper()
    return argv


def _read_number(source: Input, prefix: bytes) -> int:
    if source.take(1) != prefix or not (digits := source.line(_LINE_BYTES_MAX)).isdigit():
        raise BadPayloadError("no command stands here")
    return int(digits)
