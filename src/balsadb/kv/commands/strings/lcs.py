"""LCS: the longest common subsequence of two strings.

The usual dynamic-programming table holds the LCS length for each pair of prefixes. Along a row, the length
rises by 0 or 1 per column. So a row is stored as one big integer, with a 0 bit for each rise, and is computed
from the row above in a few integer operations (Hyyrö, "Bit-parallel LCS-length computation revisited", 2004).
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.options import each_option
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.reply import ErrorReply, MapReply, Reply

_string = Family("string")

LENGTH_MAX: Final = 16_384
"""The longest string that LCS accepts, which limits its table to 35 MiB."""
_UNIT_BITS: Final = 8_192
"""Computing with a row takes a unit of work, and another for each this many bits."""
_MATCH_BYTES: Final = 448
"""The memory of a match in the reply."""
_NO_STRINGS: Final = ErrorReply(b"ERR The specified keys must contain string values")
_BOTH: Final = ErrorReply(b"ERR If you want both the length and indexes, please just use IDX.")
_TOO_LONG: Final = ErrorReply(b"ERR LCS compares strings of up to %d bytes" % LENGTH_MAX)

_Match = tuple[int, int, int]
"""A run of bytes that both strings share: its start in each string, and its length."""


@_string.command(
    "LCS",
    -3,
    "7.0.0",
    "readonly",
    "1..1:RO access",
    "key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]",
)
def lcs(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the longest common subsequence of two strings, or its length (LEN) or match positions (IDX)."""
    records = [space.get(key) for key in argv[1:3]]
    if any(record is not None and isinstance(record[VALUE], Collection) for record in records):
        return _NO_STRINGS
    one, other = [b"" if record is None else record[VALUE] for record in records]
    assert isinstance(one, bytes)
    assert isinstance(other, bytes)
    options: set[bytes] = set()
    least = 0
    for option, values in each_option(
        argv[3:], {b"LEN": 0, b"IDX": 0, b"MINMATCHLEN": 1, b"WITHMATCHLEN": 0}
    ):
        options.add(option)
        if option == b"MINMATCHLEN":
            least = take_integer(values[0])
    if {b"LEN", b"IDX"} <= options:
        return _BOTH
    if max(len(one), len(other)) > LENGTH_MAX:
        return _TOO_LONG
    space.look(len(one) * len(other) // LENGTH_MAX)
    rows = _rows(space.meter, one, other)
    if b"LEN" in options:
        return len(other) - rows[-1].bit_count()
    matches = _matches(space.meter, one, other, rows)
    if b"IDX" not in options:
        return b"".join([one[start : start + count] for start, _, count in reversed(matches)])
    shown: list[Reply] = []
    for start, place, count in matches:
        if count >= least:
            space.meter.reserve(_MATCH_BYTES)
            space.meter.add(1)
            ends: list[Reply] = [[start, start + count - 1], [place, place + count - 1]]
            shown.append([*ends, count] if b"WITHMATCHLEN" in options else ends)
    return MapReply([(b"matches", shown), (b"len", len(other) - rows[-1].bit_count())])


def _rows(meter: WorkMeter, one: bytes, other: bytes) -> list[int]:
    """Return the rows of the LCS table: one integer for each prefix of `one`, starting with the empty prefix.

    Bit i of a row is 0 if including `other[i]` makes the LCS longer.
    """
    places: dict[int, int] = {}
    for at, byte in enumerate(other):
        places[byte] = places.get(byte, 0) | 1 << at
        meter.add(1)
    every = (1 << len(other)) - 1
    row = every
    rows = [row]
    for byte in one:
        meter.reserve(len(other) // 7)  # an integer has 30 bits in 4 bytes
        meter.add(1 + len(other) // _UNIT_BITS)
        same = row & places.get(byte, 0)
        row = (row + same | row - same) & every
        rows.append(row)
    return rows


def _matches(meter: WorkMeter, one: bytes, other: bytes, rows: list[int]) -> list[_Match]:
    """Return the contiguous matches that make up the LCS, from last to first, breaking ties as Redis does."""
    found: list[_Match] = []
    row, column = len(one), len(other)
    while row and column:
        meter.add(1)
        if one[row - 1] != other[column - 1]:
            if rows[row] >> column - 1 & 1:
                column -= 1
            else:
                row -= 1
            continue
        count = 0
        while row and column and one[row - 1] == other[column - 1]:
            row, column, count = row - 1, column - 1, count + 1
        found.append((row, column, count))
    return found


COMMANDS: Final = _string.commands
