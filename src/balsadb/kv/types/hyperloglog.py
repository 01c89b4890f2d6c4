"""Redis-compatible HyperLogLog: estimates the number of distinct elements in at most 12 KiB.

The value is a string in Redis' own layout, so that sketches can be copied from Redis: a 16-byte header and
16,384 registers. The *dense* encoding has 6 bits per register. The *sparse* encoding, used for sketches of
few elements, is run-length encoded:

    00nnnnnn            n+1 registers are 0
    01nnnnnn nnnnnnnn   n+1 registers are 0, for longer runs
    1vvvvvnn            n+1 registers are v+1

The hash is MurmurHash64A, and the estimator is that of Ertl's "New cardinality estimation algorithms for
HyperLogLog sketches" (2017), so the counts equal those of Redis.
"""

from __future__ import annotations

import math
import re
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.numbers import INTEGER_MAX

if TYPE_CHECKING:
    from mypy_extensions import i64

REGISTERS: Final = 1 << 14
_HEADER_BYTES: Final = 16
_DENSE: Final = b"HYLL\x00"
_SPARSE: Final = b"HYLL\x01"
_NOT_COUNTED: Final = b"\x00" * 10 + b"\x80"
"""The header's bytes after the magic and encoding, with the cached cardinality flagged as invalid."""
_DENSE_BYTES: Final = _HEADER_BYTES + REGISTERS * 6 // 8
_SPARSE_BYTES_MAX: Final = 3_000
_SPARSE_RANKS: Final = bytes(range(33))
"""The register values that the sparse encoding can hold."""
_SURELY_DENSE: Final = _HEADER_BYTES + 2 * _SPARSE_BYTES_MAX
"""A dense sketch with more nonzero bytes than this has too many nonzero registers for the sparse encoding. A
register spans at most two bytes, so there is at least one nonzero register for every two nonzero bytes."""
_FEW_ELEMENTS: Final = 16
"""Up to this many elements are added to a sparse sketch by editing its encoding. For more, the whole sketch
is decoded, updated and encoded again."""
_EDIT_UNITS: Final = 32
"""Units of work (`WorkMeter`) for one pass over a sparse sketch."""
_HASHED_BYTES: Final = 1_024
_HASHED_UNITS: Final = 64
"""Units of work (`WorkMeter`) for hashing `_HASHED_BYTES` bytes of an element."""
_COUNTS_KEPT: Final = 256
_HIGH_BITS: Final = int.from_bytes(b"\x80" * REGISTERS, "little")
_RUN: Final = re.compile(rb"\x00+|([^\x00])\1{0,3}", re.DOTALL)
_RANKS: Final = 64 - 14
_MASK: Final = 2**64 - 1
_MIX: Final = 0xC6A4A7935BD1E995
_SEED: Final = 0xADC83B19
_ALPHA: Final = 0.721347520444481703680
"""The constant 1 / (2 ln 2) of Ertl's estimator."""


def is_sketch(value: bytes) -> bool:
    """Tell whether a string has the header of a HyperLogLog sketch, and a plausible length."""
    if value.startswith(_DENSE):
        return len(value) == _DENSE_BYTES
    return len(value) >= _HEADER_BYTES and value.startswith(_SPARSE)


def registers_of(value: bytes | None) -> bytearray | None:
    """Return the registers of a sketch, one byte each; None if the sketch is corrupt."""
    if value is not None and value.startswith(_DENSE):
        return _unpack(value)
    registers = bytearray(REGISTERS)
    return registers if value is None or _merge_runs(registers, value, _HEADER_BYTES) else None


def sketch_of(registers: bytearray) -> bytes:
    """Encode registers as a sketch, sparse if possible."""
    if REGISTERS - registers.count(0) < _SPARSE_BYTES_MAX and not registers.translate(None, _SPARSE_RANKS):
        runs = _compress(registers)
        if len(runs) + _HEADER_BYTES <= _SPARSE_BYTES_MAX:
            return _SPARSE + _NOT_COUNTED + runs
    return _DENSE + _NOT_COUNTED + _pack(registers)


def _merge_runs(registers: bytearray, runs: bytes, at: i64) -> bool:
    """Merge the sparse encoding `runs[at:]` into `registers`, keeping the maximum of each register.

    Return False if it does not encode exactly `len(registers)` registers.
    """
    place: i64 = 0
    count: i64 = len(registers)
    size: i64 = len(runs)
    while at < size:
        code: i64 = runs[at]
        at += 1
        if code & 0x80:
            rank: i64 = (code >> 2 & 31) + 1
            behind: i64 = place + (code & 3) + 1
            if behind > count:
                return False
            while place < behind:
                if registers[place] < rank:
                    registers[place] = rank
                place += 1
            continue
        if code & 0x40:
            if at == size:
                return False
            code = (code & 63) << 8 | runs[at]
            at += 1
        place += code + 1
        if place > count:
            return False
    return place == count


def _compress(registers: bytearray) -> bytes:
    runs = bytearray()
    for run in _RUN.finditer(registers):
        more = run.end() - run.start() - 1
        rank = registers[run.start()]
        if rank:
            runs.append(0x80 | rank - 1 << 2 | more)
        elif more < 64:
            runs.append(more)
        else:
            runs += bytes((0x40 | more >> 8, more & 255))
    return bytes(runs)


def _table(shift: int, mask: int = 255) -> bytes:
    """Return a `bytes.translate` table that shifts each byte left by `shift` bits, or right if negative."""
    return bytes([(byte << shift if shift > 0 else byte >> -shift) & mask for byte in range(256)])


_LEFT: Final[dict[int, bytes]] = {shift: _table(shift) for shift in (2, 4, 6)}
_LEFT_6: Final[dict[int, bytes]] = {shift: _table(shift, 63) for shift in (0, 2, 4)}
_RIGHT: Final[dict[int, bytes]] = {shift: _table(-shift) for shift in (2, 4, 6)}


def _either(one: bytes | bytearray, other: bytes | bytearray) -> bytes:
    """Return the bitwise OR of two strings of equal length."""
    both = int.from_bytes(one, "little") | int.from_bytes(other, "little")
    return both.to_bytes(len(one), "little")


def _unpack(value: bytes) -> bytearray:
    """Unpack four 6-bit registers from every three bytes, with bulk operations on strided slices."""
    first, second, third = [value[_HEADER_BYTES + place :: 3] for place in range(3)]
    registers = bytearray(REGISTERS)
    registers[0::4] = first.translate(_LEFT_6[0])
    registers[1::4] = _either(first.translate(_RIGHT[6]), second.translate(_LEFT_6[2]))
    registers[2::4] = _either(second.translate(_RIGHT[4]), third.translate(_LEFT_6[4]))
    registers[3::4] = third.translate(_RIGHT[2])
    return registers


def _pack(registers: bytearray) -> bytes:
    first, second, third, fourth = [registers[place::4] for place in range(4)]
    packed = bytearray(_DENSE_BYTES - _HEADER_BYTES)
    packed[0::3] = _either(first, second.translate(_LEFT[6]))
    packed[1::3] = _either(second.translate(_RIGHT[2]), third.translate(_LEFT[4]))
    packed[2::3] = _either(third.translate(_RIGHT[4]), fourth.translate(_LEFT[2]))
    return bytes(packed)


class Union:
    """The union of sketches: the maximum of each register."""

    def __init__(self) -> None:
        self._sparse = bytearray(REGISTERS)
        self._dense = 0
        """The registers of the dense sketches as the bytes of one integer, to compare them all at once."""

    def add(self, value: bytes) -> bool:
        """Add a sketch; return False if it is corrupt."""
        if not value.startswith(_DENSE):
            return _merge_runs(self._sparse, value, _HEADER_BYTES)
        self._dense = _greater(self._dense, _unpack(value))
        return True

    def registers(self) -> bytearray:
        """Return the registers of the union."""
        if not self._dense:
            return self._sparse
        return bytearray(_greater(self._dense, self._sparse).to_bytes(REGISTERS, "little"))


def _greater(most: int, registers: bytearray) -> int:
    other = int.from_bytes(registers, "little")
    if not most or not other:
        return most or other
    # Compare all registers with one subtraction. Each is below 64, so a byte's high bit survives the
    # subtraction exactly where the register in `most` is at least the one in `other`.
    stays = ((most | _HIGH_BITS) - other) & _HIGH_BITS
    return other ^ ((most ^ other) & (stays - (stays >> 7)))


def add_all(value: bytes | None, elements: list[bytes], stays_dense: bool, meter: WorkMeter) -> bytes | None:
    """Return a sketch with elements added: `value` itself if no register changes, None if it is corrupt.

    Unless `stays_dense`, a changed dense sketch becomes sparse if it can.
    """
    if value is not None and value.startswith(_DENSE):
        if stays_dense or len(value) - value.count(0) > _SURELY_DENSE:
            return _add_to_dense(value, elements, meter)
    elif value is not None and 0 < len(elements) <= _FEW_ELEMENTS:
        edited = _add_to_sparse(value, elements, meter)
        if edited is not None:
            return edited
    registers = registers_of(value)
    if registers is None:
        return None
    changed = value is None
    for element in elements:
        place, rank = _rank_of(element, meter)
        if registers[place] < rank:
            registers[place], changed = rank, True
    return sketch_of(registers) if changed else value


def _add_to_dense(value: bytes, elements: list[bytes], meter: WorkMeter) -> bytes:
    packed, changed = bytearray(value), False
    for element in elements:
        place, rank = _rank_of(element, meter)
        at, shift = _HEADER_BYTES + (6 * place >> 3), 6 * place & 7
        # A 6-bit register reaches into the next byte only if it starts after bit 2.
        behind = at + 1 if shift > 2 else at
        pair = packed[at] | packed[behind] << 8
        if pair >> shift & 63 < rank:
            pair = pair & ~(63 << shift) | rank << shift
            packed[behind] = pair >> 8
            packed[at], changed = pair & 255, True
    if not changed:
        return value
    packed[len(_DENSE) : _HEADER_BYTES] = _NOT_COUNTED
    return bytes(packed)


def _add_to_sparse(value: bytes, elements: list[bytes], meter: WorkMeter) -> bytes | None:
    for element in elements:
        meter.add(_EDIT_UNITS)
        place, rank = _rank_of(element, meter)
        edited = _raise_register(value, place, rank)
        if edited is None:
            return None
        value = edited
    return value


def _raise_register(value: bytes, target: i64, rank: int) -> bytes | None:
    """Raise one register of a sparse sketch, re-encoding only the bytes between the nearest runs of zeros.

    The result must equal that of `sketch_of`. So return None if `sketch_of` would choose the dense encoding,
    or if the input is corrupt or is not encoded as `sketch_of` would encode it.
    """
    size: i64 = len(value)
    at: i64 = _HEADER_BYTES
    place: i64 = 0
    used: i64 = 0
    previous: i64 = 0xFF
    # The bytes `start:end` encode the registers `first:behind`, which include the register to be raised.
    start: i64 = at
    end: i64 = size
    first: i64 = 0
    behind: i64 = REGISTERS
    if size > _SPARSE_BYTES_MAX or rank >= len(_SPARSE_RANKS):
        return None
    while at < size:
        code: i64 = value[at]
        if code & 0x80:
            if code >> 2 == previous >> 2 and previous & 3 != 3:
                return None
            place += (code & 3) + 1
            used += (code & 3) + 1
        else:
            if not previous & 0x80:
                return None
            if place > target and end == size:
                end, behind = at, place
            more: i64 = code
            if code & 0x40:
                at += 1
                more = (code & 63) << 8 | value[at] if at < size else 0
                if more < 64:
                    return None
            place += more + 1
            if place <= target:
                start, first = at + 1, place
        previous = code
        at += 1
    if place != REGISTERS or used + 1 >= _SPARSE_BYTES_MAX:
        return None
    registers = bytearray(behind - first)
    _merge_runs(registers, value[start:end], 0)
    if registers[target - first] >= rank:
        return value
    registers[target - first] = rank
    edited = b"".join([_SPARSE, _NOT_COUNTED, value[_HEADER_BYTES:start], _compress(registers), value[end:]])
    return edited if len(edited) <= _SPARSE_BYTES_MAX else None


def _rank_of(element: bytes, meter: WorkMeter) -> tuple[int, int]:
    """Hash an element to a register index and a rank, the value to which that register must be raised."""
    meter.add(1)
    hashed = _murmur(element, meter)
    rest = hashed >> 14 | 1 << _RANKS
    return hashed % REGISTERS, (rest & -rest).bit_length()


def count_of(value: bytes) -> int | None:
    """Return the estimated cardinality of one sketch; None if it is corrupt.

    Redis caches the estimate in the sketch's header. In BalsaDB a read must not change the replicated value,
    so recent results are kept in an in-process LRU cache instead.
    """
    return _kept_count(value) if len(value) <= _DENSE_BYTES else _count(value)


def _count(value: bytes) -> int | None:
    registers = registers_of(value)
    return None if registers is None else estimate(registers)


_kept_count: Final = lru_cache(_COUNTS_KEPT)(_count)


def estimate(registers: bytearray) -> int:
    """Return the estimated number of distinct elements."""
    used = registers.translate(None, b"\0")
    counts = [REGISTERS - len(used)] + [0] * 63
    for rank in range(1, 64):
        if not used:
            break
        # Count and remove the register values from the lowest up. High values are rare, so `used` shrinks
        # quickly.
        rest = used.translate(None, bytes((rank,)))
        counts[rank], used = len(used) - len(rest), rest
    total = REGISTERS * _tau((REGISTERS - counts[_RANKS + 1]) / REGISTERS)
    for rank in range(_RANKS, 0, -1):
        total = 0.5 * (total + counts[rank])
    total += REGISTERS * _sigma(counts[0] / REGISTERS)
    if not total:  # all registers are at their maximum, which happens only in a sketch crafted with SET
        return INTEGER_MAX
    return math.floor(_ALPHA * REGISTERS * REGISTERS / total + 0.5)


def _tau(value: float) -> float:
    if value in (0.0, 1.0):
        return 0.0
    factor, result = 1.0, 1.0 - value
    while True:
        value = math.sqrt(value)
        former, factor = result, factor * 0.5
        result -= (1.0 - value) * (1.0 - value) * factor
        if result == former:
            return result / 3.0


def _sigma(value: float) -> float:
    if value == 1.0:
        return math.inf
    factor, result = 1.0, value
    while True:
        value *= value
        former = result
        result += value * factor
        factor += factor
        if result == former:
            return result


def _murmur(data: bytes, meter: WorkMeter) -> int:
    hashed = _SEED ^ len(data) * _MIX & _MASK
    whole = len(data) & ~7
    for at in range(0, whole, 8):
        part = int.from_bytes(data[at : at + 8], "little") * _MIX & _MASK
        part = (part ^ part >> 47) * _MIX & _MASK
        hashed = (hashed ^ part) * _MIX & _MASK
        if at % _HASHED_BYTES == _HASHED_BYTES - 8:
            meter.add(_HASHED_UNITS)
    if whole < len(data):
        hashed = (hashed ^ int.from_bytes(data[whole:], "little")) * _MIX & _MASK
    hashed = (hashed ^ hashed >> 47) * _MIX & _MASK
    return hashed ^ hashed >> 47
