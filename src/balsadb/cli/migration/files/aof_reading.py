"""The commands of an append-only file, as Redis would run them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.cli.migration.files.input import CutError, Input
from balsadb.kv.rdb.reader import BadPayloadError

_LINE_BYTES_MAX: Final = 1_024


class UnfinishedError(Exception):
    """A file ends within a command or a transaction, as after a crash. Redis loads what stands before."""

    def __init__(self, offset: int) -> None:
        self.offset = offset
        """Where that begins."""


def is_aof(source: Input) -> bool:
    """Tell whether a command or an annotation comes next."""
    return source.peek(1) == b"*" or b"#TS:".startswith(source.peek(4) or b" ")


def read_commands(source: Input) -> Iterator[list[bytes]]:
    """Yield commands with their names in upper case; those of a transaction when it is known to be whole.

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
    except CutError:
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


def _read_number(source: Input, mark: bytes) -> int:
    if source.take(1) != mark or not (digits := source.line(_LINE_BYTES_MAX)).isdigit():
        raise BadPayloadError("no command stands here")
    return int(digits)
