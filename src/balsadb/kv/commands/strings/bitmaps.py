"""Bit operations on strings. Bit 0 is the most significant bit of the first byte."""

from __future__ import annotations

from functools import partial
from io import BytesIO
from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.strings.edits import overwrite, string_of
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.string_writes import edit
from balsadb.kv.store.edited_string import PIECE_BYTES, String, edited, part_of
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.limits import LOOKED_BYTES
from balsadb.protocol.reply import ErrorReply, Reply

_bitmap = Family("bitmap")

_BAD_OFFSET: Final = ErrorReply(b"ERR bit offset is not an integer or out of range")
_BAD_BIT: Final = ErrorReply(b"ERR bit is not an integer or out of range")
_ONE_OR_ZERO: Final = ErrorReply(b"ERR The bit argument must be 1 or 0.")
_NOT_ONE: Final = ErrorReply(b"ERR BITOP NOT must be called with a single source key.")
_BAD_TYPE: Final = ErrorReply(
    b"ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
)
_BAD_OVERFLOW: Final = ErrorReply(b"ERR Invalid OVERFLOW type specified")
_READS_ONLY: Final = ErrorReply(b"ERR BITFIELD_RO only supports the GET subcommand")
_CHUNK_BYTES: Final = 32 * 1024
"""Long strings are processed in chunks that fit the CPU's cache. A command can be suspended after each."""
_CHUNK_UNITS: Final = _CHUNK_BYTES // LOOKED_BYTES
_STEP_BYTES: Final = 128 * PIECE_BYTES
"""Bytes of a string for which each BITFIELD operation counts one unit of work. A long string is stored as a
list of pieces, and each operation copies that list."""
_FLIPPED: Final = bytes(range(255, -1, -1))
_FIRST_AND_REST: Final = frozenset({b"DIFF", b"DIFF1", b"ANDOR"})
"""The BITOP operations that combine the first source string with the OR of all others."""
_FIELD_OPTIONS: Final = {b"OVERFLOW": 1, b"GET": 2, b"SET": 3, b"INCRBY": 3}


def take_offset(space: Keyspace, word: bytes, width: int = 0) -> int:
    """Parse a bit offset. `#n` means n times `width` bits, as in BITFIELD."""
    times = 1
    if width and word[:1] == b"#":
        word, times = word[1:], width
    offset = take_integer(word, _BAD_OFFSET) * times
    if not 0 <= offset < 8 * space.limits.value_bytes:
        raise CommandFailed(_BAD_OFFSET)
    return offset


@_bitmap.command("SETBIT", 4, "2.2.0", "write denyoom", "1:RW access update", "key offset value")
def setbit(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set a bit and return its old value."""
    offset, bit = take_offset(space, argv[2]), take_integer(argv[3], _BAD_BIT)
    if bit not in (0, 1):
        return _BAD_BIT
    former = space.stored(argv[1])
    place, mask = offset >> 3, 0x80 >> (offset & 7)
    found = part_of(string_of(former), place, place + 1)
    byte = found[0] if found else 0
    old = 1 if byte & mask else 0
    if found and old == bit:
        space.notify(events.STRING, b"setbit", argv[1])
        return old
    byte = byte | mask if bit else byte & ~mask
    refusal = overwrite(space, argv[1], former, place, byte.to_bytes(1, "big"), b"setbit")
    return old if refusal is None else refusal


@_bitmap.command("GETBIT", 3, "2.2.0", "readonly fast", "1:RO access", "key offset")
def getbit(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return a bit; bits past the end of the string are 0."""
    offset = take_offset(space, argv[2])
    found = part_of(string_of(space.stored(argv[1])), offset >> 3, (offset >> 3) + 1)
    return found[0] >> (7 - (offset & 7)) & 1 if found else 0


def _unit(word: bytes) -> int:
    if word.upper() not in (b"BIT", b"BYTE"):
        raise CommandFailed(SYNTAX_ERROR)
    return 1 if word.upper() == b"BIT" else 8


def _bounds(start: int, end: int, size: int) -> tuple[int, int]:
    """Convert an inclusive range, whose negative indexes count from the end, to a half-open one."""
    start = max(0, start + size if start < 0 else start)
    end = max(0, end + size if end < 0 else end)
    return start, max(start, min(end + 1, size))


@_bitmap.command("BITCOUNT", -2, "2.6.0", "readonly", "1:RO access", "key [start end [BYTE | BIT]]")
def bitcount(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of set bits in a string or in a range of it."""
    if len(argv) == 3 or len(argv) > 5:
        return SYNTAX_ERROR
    start, end = (take_integer(argv[2]), take_integer(argv[3])) if len(argv) > 2 else (0, -1)
    unit = _unit(argv[4]) if len(argv) == 5 else 8
    value = string_of(space.stored(argv[1]))
    space.look(len(value) // LOOKED_BYTES)
    if start < 0 and end < 0 and start > end:
        return 0  # a reversed negative range is empty, even if both ends would be clamped to the first byte
    first, behind = _bounds(start, end, len(value) * 8 // unit)
    first, behind = first * unit, behind * unit
    if first >= behind:
        return 0
    # Count whole bytes, and subtract the bits of the first and last byte that are outside the range.
    count = -_bits(value, first & ~7, first).bit_count() - _bits(value, behind, (behind + 7) & ~7).bit_count()
    end = (behind + 7) >> 3
    for at in range(first >> 3, end, _CHUNK_BYTES):
        space.meter.add(_CHUNK_UNITS)
        count += int.from_bytes(part_of(value, at, min(end, at + _CHUNK_BYTES)), "little").bit_count()
    return count


def _bits(value: String, first: int, behind: int) -> int:
    """Return the bits of a half-open range as an integer."""
    if first >= behind:
        return 0
    number = int.from_bytes(part_of(value, first >> 3, (behind + 7) >> 3), "big") >> (-behind & 7)
    return number & ((1 << (behind - first)) - 1)


@_bitmap.command("BITPOS", -3, "2.8.7", "readonly", "1:RO access", "key bit [start [end [BYTE | BIT]]]")
def bitpos(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the position of the first bit that has the given value."""
    bit = take_integer(argv[2])
    if bit not in (0, 1):
        return _ONE_OR_ZERO
    if len(argv) > 6:
        return SYNTAX_ERROR
    start = take_integer(argv[3]) if len(argv) > 3 else 0
    unit = _unit(argv[5]) if len(argv) > 5 else 8
    end = take_integer(argv[4]) if len(argv) > 4 else -1
    record = space.stored(argv[1])
    if record is None:
        return -1 if bit else 0
    value = string_of(record)
    space.look(len(value) // LOOKED_BYTES)
    first, behind = [place * unit for place in _bounds(start, end, len(value) * 8 // unit)]
    if first >= behind:
        return -1
    found = _find_bit(space, value, bit, first, behind)
    if found >= 0:
        return found
    # Without an end argument, a search for 0 finds the bit after the string, as in Redis.
    return -1 if bit or len(argv) > 4 else behind


def _find_bit(space: Keyspace, value: String, bit: int, first: int, behind: int) -> int:
    """Return the position of the first bit equal to `bit` in a half-open range; -1 if there is none."""
    other = b"\0" if bit else b"\xff"
    while first < behind:
        end = min(behind, (first | 7) + 1)
        bits = _bits(value, first, end)
        found = bits if bit else bits ^ ((1 << end - first) - 1)
        if found:
            return end - found.bit_length()
        space.meter.add(_CHUNK_UNITS)
        chunk = part_of(value, end >> 3, min(behind >> 3, (end >> 3) + _CHUNK_BYTES))
        # Comparing the whole chunk is much faster than `lstrip`, so try that first.
        rest = 0 if chunk == other * len(chunk) else len(chunk.lstrip(other))
        first = end + 8 * (len(chunk) - rest)
    return -1


@_bitmap.command(
    "BITOP",
    -4,
    "2.6.0",
    "write denyoom",
    "2:OW update; 3..-1:RO access",
    "AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE destkey key [key ...]",
)
def bitop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Store the result of a bitwise operation on several strings, and return its length."""
    operation = argv[1].upper()
    is_new = space.features.newer_options and (operation == b"ONE" or operation in _FIRST_AND_REST)
    if operation not in (b"AND", b"OR", b"XOR", b"NOT") and not is_new:
        return SYNTAX_ERROR
    if operation in _FIRST_AND_REST and len(argv) < 5:
        return ErrorReply(b"ERR BITOP %b must be called with at least two source keys." % operation)
    if operation == b"NOT" and len(argv) > 4:
        return _NOT_ONE
    chunks, size = _operate(space, operation, argv[3:])
    space.look(size * (len(argv) - 3) // LOOKED_BYTES)
    if not size:
        if space.drop(argv[2]):
            space.notify(events.GENERIC, b"del", argv[2])
        return 0
    new = space.is_new(argv[2])
    # Unlike `join`, a BytesIO can be filled between time slices, and `getvalue` does not copy.
    result = BytesIO()
    for place in range(len(chunks)):
        space.meter.add(_CHUNK_UNITS)
        part = chunks[place].to_bytes(min(_CHUNK_BYTES, size - place * _CHUNK_BYTES), "little")
        chunks[place] = 0
        result.write(part.translate(_FLIPPED) if operation == b"NOT" else part)
    refusal = space.write(argv[2], result.getvalue())
    if refusal is not None:
        return refusal
    space.notify(events.STRING, b"set", argv[2], new)
    return size


def _operate(space: Keyspace, operation: bytes, keys: list[bytes]) -> tuple[list[int], int]:
    """Return BITOP's result, before NOT's inversion, as one integer per chunk; and its length in bytes."""
    # Only one source string is in memory at a time. Its chunks are read as little-endian integers, so a
    # shorter string acts as if it ended in zero bytes.
    size = 0
    chunks: list[int] = []
    seen: list[int] = []  # for ONE, the bits that are set in any string so far
    splits = operation in _FIRST_AND_REST
    for place, key in enumerate([*keys[1:], keys[0]] if splits else keys):
        value = string_of(space.stored(key))
        size = max(size, len(value))
        if operation == b"ONE":
            _keep_single(space, chunks, seen, value)
        elif not place or (splits and place < len(keys) - 1):
            _combine(space, chunks, value, b"OR")
        else:
            _combine(space, chunks, value, b"AND" if operation == b"ANDOR" else operation)
    return chunks, size


def _chunk(space: Keyspace, value: String, place: int) -> int:
    space.meter.add(_CHUNK_UNITS)
    return int.from_bytes(part_of(value, place * _CHUNK_BYTES, (place + 1) * _CHUNK_BYTES), "little")


def _keep_single(space: Keyspace, chunks: list[int], seen: list[int], value: String) -> None:
    """Add a string to `chunks`, the bits that are set in exactly one string so far, and to `seen`."""
    for place in range((len(value) + _CHUNK_BYTES - 1) // _CHUNK_BYTES):
        other = _chunk(space, value, place)
        if place == len(chunks):
            chunks.append(other)
            seen.append(other)
        else:
            chunks[place] = (chunks[place] ^ other) & ~(seen[place] & other)
            seen[place] |= other


def _combine(space: Keyspace, chunks: list[int], value: String, operation: bytes) -> None:
    """Combine a string with `chunks`, the result so far as one integer per `_CHUNK_BYTES` bytes."""
    count = (len(value) + _CHUNK_BYTES - 1) // _CHUNK_BYTES
    for place in range(count):
        other = _chunk(space, value, place)
        if place == len(chunks):
            chunks.append(0 if operation in (b"AND", b"DIFF1") else other)
        elif operation == b"DIFF":
            chunks[place] = other & ~chunks[place]
        elif operation == b"DIFF1":
            chunks[place] &= ~other
        elif operation == b"AND":
            chunks[place] &= other
        elif operation == b"OR":
            chunks[place] |= other
        else:
            chunks[place] ^= other
    if operation in (b"AND", b"DIFF"):
        chunks[count:] = [0] * (len(chunks) - count)


# ------------------------------------------------------------------- BITFIELD


def _take_type(word: bytes) -> tuple[bool, int]:
    """Parse a BITFIELD type such as `i16` or `u8`; return whether it is signed, and its width in bits."""
    width = int(word[1:]) if word[1:].isdigit() and len(word) < 4 else 0
    if word[:1] not in (b"i", b"u") or not 1 <= width <= (64 if word[:1] == b"i" else 63):
        raise CommandFailed(_BAD_TYPE)
    return word[:1] == b"i", width


def _fit(value: int, signed: bool, width: int, overflow: bytes) -> int | None:
    """Apply BITFIELD's overflow policy (WRAP, SAT or FAIL) to a value; None if it overflows under FAIL."""
    low, high = (-(1 << width - 1), (1 << width - 1) - 1) if signed else (0, (1 << width) - 1)
    if low <= value <= high:
        return value
    if overflow == b"FAIL":
        return None
    if overflow == b"SAT":
        return low if value < low else high
    return (value - low) % (1 << width) + low


_Step = tuple[bytes, bool, int, int, int, bytes]
"""One BITFIELD operation: subcommand, signed, width, offset, operand, overflow policy."""


def _steps(space: Keyspace, argv: list[bytes], reads_only: bool) -> list[_Step]:
    steps: list[_Step] = []
    overflow = b"WRAP"
    for name, values in each_option(argv[2:], _FIELD_OPTIONS):
        space.meter.add(1)
        if name == b"OVERFLOW":
            overflow = values[0].upper()
            if overflow not in (b"WRAP", b"SAT", b"FAIL"):
                raise CommandFailed(_BAD_OVERFLOW)
            continue
        signed, width = _take_type(values[0])
        offset = take_offset(space, values[1], width)
        operand = 0 if name == b"GET" else take_integer(values[2])
        if reads_only and name != b"GET":
            raise CommandFailed(_READS_ONLY)
        steps.append((name, signed, width, offset, operand, overflow))
    return steps


def _bitfield(reads_only: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    steps = _steps(space, argv, reads_only)
    former = space.stored(argv[1])
    value = before = string_of(former)
    # Like Redis, grow the string for all writes first, even for those that then fail on overflow.
    size = 0
    for name, _, width, offset, _, _ in steps:
        if name != b"GET":
            size = max(size, (offset + width + 7) >> 3)
    if size > space.limits.value_bytes:
        return _BAD_OFFSET
    changes: list[tuple[int, bytes]] = []
    if size > len(value):
        value = edited(value, size, b"")
    replies: list[Reply] = []
    for name, signed, width, offset, operand, overflow in steps:
        end = offset + width
        first, behind = offset >> 3, (end + 7) >> 3
        piece = part_of(value, first, behind).ljust(behind - first, b"\0")
        bits = _bits(piece, offset & 7, end - 8 * first)
        space.meter.add(1 + len(value) // _STEP_BYTES)
        old = bits - (1 << width) if signed and bits >> width - 1 else bits
        if name == b"GET":
            replies.append(old)
            continue
        if name == b"SET" and not signed:
            # A negative value for an unsigned field is read as an unsigned 64-bit number.
            operand &= (1 << 64) - 1
        new = _fit(operand if name == b"SET" else old + operand, signed, width, overflow)
        if new is None:
            replies.append(None)
            continue
        change = (new & ((1 << width) - 1)) - bits
        if change:
            whole = int.from_bytes(piece, "big") + (change << 8 * behind - end)
            piece = whole.to_bytes(len(piece), "big")
            value = edited(value, first, piece)
            changes.append((first, piece))
        replies.append(old if name == b"SET" else new)
    if len(value) > len(before) or _differs(space, value, before, changes):
        refusal = edit(space, argv[1], value, former, changes)
        if refusal is not None:
            return refusal
    if size:
        space.notify(events.STRING, b"setbit", argv[1], former is None)
    return replies


def _differs(space: Keyspace, value: String, before: String, changes: list[tuple[int, bytes]]) -> bool:
    """Tell whether BITFIELD changed the string, since one operation may have undone an earlier one."""
    for first, piece in changes:
        space.meter.add(1)
        if part_of(value, first, first + len(piece)) != part_of(before, first, first + len(piece)):
            return True
    return False


_FIELDS: Final = "GET encoding offset | [OVERFLOW WRAP | SAT | FAIL] SET | INCRBY encoding offset value ..."

_bitmap.command(
    "BITFIELD",
    -2,
    "3.2.0",
    "write denyoom",
    "1:RW access update variable_flags",
    f"key [{_FIELDS}]",
    "Read and change integers of any width within a string",
    handler=partial(_bitfield, False),
    notes="This command allows both access and modification of the key",
)
_bitmap.command(
    "BITFIELD_RO",
    -2,
    "6.0.0",
    "readonly fast",
    "1:RO access",
    "key [GET encoding offset [GET encoding offset ...]]",
    "Read integers of any width within a string",
    handler=partial(_bitfield, True),
)

COMMANDS: Final = _bitmap.commands
