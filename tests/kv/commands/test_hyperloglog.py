"""Sketches in Redis' own bytes."""

from __future__ import annotations

import random

import pytest

from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.types.hyperloglog import REGISTERS, registers_of, sketch_of
from kv.conftest import Fed

OF_REDIS = b"HYLL\x01\x00\x00\x00" + b"\x00" * 7 + b"\x80" + b"`\xf3\x80P\xb1\x84K\xfb\x80BZ"
"""What `PFADD hll a b c` makes in Redis 7.4."""


@pytest.mark.parametrize("elements", [0, 1, 3, 500, 2_000, 20_000])
def test_registers_are_the_same_after_they_were_written(elements):
    draw = random.Random(elements)
    registers = bytearray(REGISTERS)
    for _ in range(elements):
        registers[draw.randrange(REGISTERS)] = min(51, int(draw.expovariate(0.7)) + 1)
    assert registers_of(sketch_of(registers)) == registers


def test_a_small_sketch_is_short_and_that_of_redis(fed):
    assert fed.do("PFADD hll a b c") == 1
    assert fed.read("GET hll") == OF_REDIS
    assert fed.read("PFCOUNT hll") == 3


def test_a_sketch_of_many_elements_has_all_registers(fed):
    fed.do([b"PFADD", b"hll", *(b"%d" % number for number in range(5_000))])
    assert fed.read("STRLEN hll") == 12_304
    assert fed.read("PFCOUNT hll") == pytest.approx(5_000, rel=0.02)


@pytest.mark.parametrize("spoil", ["APPEND hll hello", "SETRANGE hll 17 ~~~~", "APPEND hll @"])
def test_a_corrupted_sketch_is_refused(fed, spoil):
    fed.do("PFADD hll a b c")
    fed.do(spoil)
    for command in ("PFCOUNT hll", "PFCOUNT hll none", "PFADD hll d", "PFMERGE other hll"):
        assert fed.do(command) == "-INVALIDOBJ Corrupted HLL object detected"


def test_another_string_is_no_sketch(fed):
    fed.batch("PFADD hll a b c", "SETRANGE hll 0 0123")
    assert fed.do("PFADD hll a") == "-WRONGTYPE Key is not a valid HyperLogLog string value."
    fed.batch("DEL hll", "PFADD hll a b c", [b"SETRANGE", b"hll", b"4", b"\0"])  # said to be dense
    assert fed.read("PFCOUNT hll") == "-WRONGTYPE Key is not a valid HyperLogLog string value."


@pytest.mark.parametrize("rank", [50, 51, 52, 63])
def test_the_count_of_full_registers_is_the_greatest_integer(fed, rank):
    fed.do([b"SET", b"hll", sketch_of(bytearray([rank]) * REGISTERS)])
    assert fed.read("PFCOUNT hll") == 2**63 - 1
    assert fed.batch("EXEC 2", "INCR views", "PFCOUNT hll other") == [[1, 2**63 - 1]]
    assert fed.do([b"EVAL", b"return redis.call('pfcount', 'hll') >= 2^63", b"0"]) == 1


def test_elements_added_one_by_one_give_the_same_bytes_as_all_at_once(fed):
    crowded = bytearray(random.Random(1).choices([0, 1, 1, 1, 1, 1, 2], k=3_000)).ljust(REGISTERS, b"\0")
    elements = [b"%d" % number for number in range(200)]
    fed.batch([b"SET", b"one", sketch_of(crowded)], "COPY one all")
    for element in elements:
        fed.do([b"PFADD", b"one", element])
    fed.do([b"PFADD", b"all", *elements])
    assert fed.read("STRLEN one") < 3_000
    assert fed.read("GET one") == fed.read("GET all")


@pytest.mark.parametrize("runs", [b"\x80\x80\x7f\xfd", b"\x01\x7f\xfd", b"\x40\x01\x80\x7f\xfc"])
def test_a_sketch_with_needless_runs_is_encoded_anew(fed, runs):
    fed.batch([b"SET", b"hll", OF_REDIS[:16] + runs], "PFADD hll a")
    value = fed.read("GET hll")
    assert value == sketch_of(registers_of(value))


@pytest.mark.parametrize(("level", "is_dense"), [(3, False), (4, True), (NEWEST, True)])
def test_a_dense_sketch_stays_dense_from_level_4_on(level, is_dense):
    fed = Fed(level)
    fed.batch([b"SET", b"hll", b"HYLL".ljust(12_304, b"\0")], "PFADD hll a b c")
    assert (fed.read("STRLEN hll") == 12_304) == is_dense
    assert fed.read("PFCOUNT hll") == 3


def test_a_count_follows_every_change(fed):
    assert fed.batch("PFADD hll a", "PFCOUNT hll", "PFADD hll b", "PFCOUNT hll") == [1, 1, 1, 2]
