"""The parser for command options: keywords in any letter case, each with a fixed number of values."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.reply import ErrorReply

OPTIONS_MAX: Final = 262_144
"""Maximum number of options in one command, counting repetitions; more are a syntax error. The limit exists
because parsing options can't be suspended."""


def each_option(
    words: list[bytes], counts: dict[bytes, int], error: Callable[[bytes], ErrorReply] | None = None
) -> Iterator[tuple[bytes, list[bytes]]]:
    """Yield each option's name in upper case with its values. `counts` says how many values each one takes.

    An unknown option, or one that lacks values, raises CommandFailed with a syntax error or `error(option)`.
    The error is raised only when the iteration reaches that option, so the leftmost error is reported, as in
    Redis.
    """
    at = seen = 0
    while at < len(words):
        name = words[at][:NAME_BYTES_MAX].upper()
        count = counts.get(name, -1)
        seen += 1
        if count < 0 or at + count >= len(words) or seen > OPTIONS_MAX:
            raise CommandFailed(SYNTAX_ERROR if error is None else error(words[at]))
        yield name, words[at + 1 : at + 1 + count]
        at += 1 + count
