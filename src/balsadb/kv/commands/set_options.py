"""The options that SET and GETEX share."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from balsadb.kv.commands.strings.conditions import CONDITIONS
from balsadb.kv.protocol.features import features_at
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.errors import NOT_AN_INTEGER, SYNTAX_ERROR, invalid_expire_time
from balsadb.protocol.numbers import INTEGER_MAX, integer
from balsadb.protocol.reply import ErrorReply

SECOND_MS: Final = 1_000
_OPTION_BYTES_MAX: Final = 8
EXPIRING: Final = {
    b"EX": (SECOND_MS, True),
    b"PX": (1, True),
    b"EXAT": (SECOND_MS, False),
    b"PXAT": (1, False),
}
"""For each expiry option: its unit in milliseconds, and whether the time is relative."""


@dataclass
class Options:
    """The parsed options of SET or GETEX."""

    absent: bool = False
    """True with NX: set the key only if it does not exist."""
    present: bool = False
    """True with XX: set the key only if it exists."""
    old: bool = False
    """True with GET: return the old value."""
    keep: bool = False
    """True with KEEPTTL: keep the key's expiry time."""
    persist: bool = False
    """True with PERSIST: remove the key's expiry time."""
    condition: bytes = b""
    """IFEQ, IFNE, IFDEQ or IFDNE; empty without such an option."""
    operand: bytes = b""
    """The value or digest that follows `condition`."""
    unit_ms: int = 0
    relative: bool = False
    time: bytes | None = None
    """The unparsed argument of EX, PX, EXAT or PXAT."""

    def deadline(self, space: Keyspace, command: bytes) -> int | ErrorReply:
        """Return the expiry time that the options set, in log time; 0 if they set none."""
        if self.time is None:
            return 0
        return positive_deadline(space, self.time, self.unit_ms, self.relative, command)


def parse_options(words: list[bytes], *, setting: bool, level: int = 0) -> Options | ErrorReply:
    """Parse the options of SET if `setting`, or else of GETEX. Of a repeated option, the last wins."""
    options = Options()
    expiring = b""
    position = 0
    while position < len(words):
        word = words[position][:_OPTION_BYTES_MAX].upper()
        more = position + 1 < len(words)
        if word in EXPIRING:
            if options.keep or options.persist or expiring not in (b"", word) or not more:
                return SYNTAX_ERROR
            expiring = word
            options.unit_ms, options.relative = EXPIRING[word]
            position += 1
            options.time = words[position]
        elif setting and word == b"NX" and not options.present and not options.condition:
            options.absent = True
        elif setting and word == b"XX" and not options.absent and not options.condition:
            options.present = True
        elif setting and word == b"GET":
            options.old = True
        elif setting and word == b"KEEPTTL" and not expiring:
            options.keep = True
        elif (
            setting
            and more
            and (word == b"IFEQ" or (word in CONDITIONS and features_at(level).newer_options))
        ):
            if options.absent or options.present or options.condition not in (b"", word):
                return SYNTAX_ERROR
            position += 1
            options.condition, options.operand = word, words[position]
        elif not setting and word == b"PERSIST" and not expiring:
            options.persist = True
        else:
            return SYNTAX_ERROR
        position += 1
    return options


def positive_deadline(
    space: Keyspace, text: bytes, unit_ms: int, relative: bool, command: bytes
) -> int | ErrorReply:
    """Convert a time argument of SET or SETEX, which must be positive, to an expiry time."""
    time = integer(text)
    if time is None:
        return NOT_AN_INTEGER
    if time <= 0 or time > INTEGER_MAX // unit_ms:
        return invalid_expire_time(command)
    deadline = max(1, time * unit_ms + (space.log_time_ms if relative else space.state.ahead_ms))
    return deadline if deadline <= INTEGER_MAX else invalid_expire_time(command)
