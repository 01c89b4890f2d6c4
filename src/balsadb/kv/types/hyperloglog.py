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
from collections.abc import Iterable
from typing import Final

from balsadb.kv.protocol.numbers import INTEGER_MAX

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
"""A register spans at most two bytes, so a dense sketch with more nonzero bytes has no sparse encoding."""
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
    if value is None:
        return bytearray(REGISTERS)
    return _unpack(value) if value.startswith(_DENSE) else _expand(value)


def sketch_of(registers: bytearray) -> bytes:
    """Encode registers as a sketch, sparse if possible."""
    if REGISTERS - registers.count(0) < _SPARSE_BYTES_MAX and not registers.translate(None, _SPARSE_RANKS):
        runs = _compress(registers)
        if len(runs) + _HEADER_BYTES <= _SPARSE_BYTES_MAX:
            return _SPARSE + _NOT_COUNTED + runs
    return _DENSE + _NOT_COUNTED + _pack(registers)


def _expand(value: bytes) -> bytearray | None:
    registers = bytearray()
    at = _HEADER_BYTES
    while at < len(value):
        code = value[at]
        if code & 0x80:
            registers += bytes([(code >> 2 & 31) + 1]) * ((code & 3) + 1)
        elif code & 0x40:
            if at + 1 == len(value):
                return None
            at += 1
            registers += bytes(((code & 63) << 8 | value[at]) + 1)
        else:
            registers += bytes(code + 1)
        if len(registers) > REGISTERS:
            return None
        at += 1
    return registers if len(registers) == REGISTERS else None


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


def union(sketches: Iterable[bytearray]) -> bytearray:
    """Return the maximum of each register. All are compared at once, as the bytes of one integer."""
    most = 0
    for registers in sketches:
        other = int.from_bytes(registers, "little")
        # Registers are below 64, so a byte keeps its high bit exactly where `most` is at least `other`.
        stays = ((most | _HIGH_BITS) - other) & _HIGH_BITS
        most = other ^ ((most ^ other) & (stays - (stays >> 7)))
    return bytearray(most.to_bytes(REGISTERS, "little"))


def add_all(value: bytes | None, elements: Iterable[bytes]) -> bytes | None:
    """Return a sketch with elements added: `value` itself if no register changes, None if it is corrupt."""
    ranks = map(_rank_of, elements)
    if value is not None and value.startswith(_DENSE) and len(value) - value.count(0) > _SURELY_DENSE:
        return _add_to_dense(value, ranks)
    registers = registers_of(value)
    if registers is None:
        return None
    changed = value is None
    for place, rank in ranks:
        if registers[place] < rank:
            registers[place], changed = rank, True
    return sketch_of(registers) if changed else value


def _add_to_dense(value: bytes, ranks: Iterable[tuple[int, int]]) -> bytes:
    packed, changed = bytearray(value[_HEADER_BYTES:] + b"\0"), False
    for place, rank in ranks:
        at, shift = divmod(6 * place, 8)
        pair = packed[at] | packed[at + 1] << 8
        if pair >> shift & 63 < rank:
            pair = pair & ~(63 << shift) | rank << shift
            packed[at], packed[at + 1], changed = pair & 255, pair >> 8, True
    return _DENSE + _NOT_COUNTED + packed[:-1] if changed else value


def _rank_of(element: bytes) -> tuple[int, int]:
    """Return the register of an element, and the least value that the register gets."""
    hashed = _murmur(element)
    rest = hashed >> 14 | 1 << _RANKS
    return hashed % REGISTERS, (rest & -rest).bit_length()


def estimate(registers: bytearray) -> int:
    """Return the estimated number of distinct elements."""
    used = registers.translate(None, b"\0")
    counts = [REGISTERS - len(used)] + [0] * 63
    for rank in range(1, 64):
        if not used:
            break
        rest = used.translate(None, bytes((rank,)))  # high ranks are rare, so this soon gets short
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


def _murmur(data: bytes) -> int:
    hashed = _SEED ^ len(data) * _MIX & _MASK
    whole = len(data) & ~7
    for at in range(0, whole, 8):
        part = int.from_bytes(data[at : at + 8], "little") * _MIX & _MASK
        part = (part ^ part >> 47) * _MIX & _MASK
        hashed = (hashed ^ part) * _MIX & _MASK
    if whole < len(data):
        hashed = (hashed ^ int.from_bytes(data[whole:], "little")) * _MIX & _MASK
    hashed = (hashed ^ hashed >> 47) * _MIX & _MASK
    return hashed ^ hashed >> 47
