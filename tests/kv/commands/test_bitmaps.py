"""Strings as rows of bits, as in Redis 7.4."""

from __future__ import annotations

import random

import pytest

NOT_AN_INTEGER = "-ERR value is not an integer or out of range"
SYNTAX = "-ERR syntax error"


@pytest.mark.parametrize(
    ("command", "position"),
    [
        ("BITPOS b 1 -1 -100", 2),  # both ends are the first byte, as there is nothing before it
        ("BITPOS b 0 -1 -2", 0),
        ("BITPOS b 1 -1 -100 BIT", -1),
        ("BITPOS long 1 -1 -100", -1),
        ("BITPOS long 1 -100 -200", 1),
        ("BITPOS none 0 -1 -100", 0),
    ],
)
def test_a_range_whose_ends_lie_before_the_string_is_its_beginning(fed, command, position):
    fed.batch("SET b 5", "SET long abcdef")
    assert fed.read(command) == position


def test_bitcount_of_a_range_that_ends_before_it_begins_is_0(fed):
    fed.do("SET b 5")
    assert [fed.read(f"BITCOUNT b {ends}") for ends in ("-1 -100", "-1 -2", "-1 -100 BIT", "-2 -1")] == [
        0,
        0,
        0,
        4,
    ]


@pytest.mark.parametrize("key", ["text", "list", "none"])
@pytest.mark.parametrize(
    ("words", "refusal"),
    [
        ("BITCOUNT {} 0", SYNTAX),
        ("BITCOUNT {} x 1", NOT_AN_INTEGER),
        ("BITCOUNT {} -1 -100 more", SYNTAX),
        ("BITCOUNT {} 0 1 BIT more", SYNTAX),
        ("BITPOS {} 1 x", NOT_AN_INTEGER),
        ("BITPOS {} 1 0 x more", SYNTAX),
        ("BITPOS {} 1 0 1 BIT more", SYNTAX),
    ],
)
def test_words_are_read_before_the_key_is_looked_at(fed, key, words, refusal):
    fed.batch("SET text 5", "RPUSH list 5")
    assert fed.read(words.format(key)) == refusal


def test_bitfield_takes_a_negative_number_for_a_large_one_where_there_are_none(fed):
    assert fed.do("BITFIELD b OVERFLOW SAT SET u8 0 -8 GET u8 0") == [0, 255]
    assert fed.do("BITFIELD b OVERFLOW SAT INCRBY u8 0 -300") == [0]


def test_bitfield_makes_room_for_what_it_then_refuses_to_write(fed):
    assert fed.do("BITFIELD b OVERFLOW FAIL SET u8 9 300") == [None]
    assert fed.read("STRLEN b") == 3


def test_a_bit_that_is_set_already_is_no_change_for_watching_clients(fed):
    fed.do("SETBIT b 7 1")
    before = fed.machine.read([b"RAFT.VERSIONS", b"b"])
    assert fed.do("SETBIT b 7 1") == 1
    assert fed.do("BITFIELD b SET u8 0 1") == [1]
    assert fed.machine.read([b"RAFT.VERSIONS", b"b"]) == before
    assert fed.do("SETBIT b 8 0") == 0
    assert fed.machine.read([b"RAFT.VERSIONS", b"b"]) != before


@pytest.mark.parametrize("operation", ["DIFF", "DIFF1", "ANDOR", "ONE"])
@pytest.mark.parametrize("sizes", [(70_000, 40_000, 5), (5, 70_000, 40_000)])
def test_operations_on_the_first_string_and_the_rest_span_chunks(fed, operation, sizes):
    values = [random.Random(size).randbytes(size) for size in sizes]
    fed.batch([b"MSET", b"a", values[0], b"b", values[1], b"c", values[2]])
    a, b, c = (int.from_bytes(value, "little") for value in values)
    rest = b | c
    expected = {"DIFF": a & ~rest, "DIFF1": ~a & rest, "ANDOR": a & rest, "ONE": (a ^ b ^ c) & ~(a & b & c)}
    assert fed.do(f"BITOP {operation} r a b c") == 70_000
    assert fed.read("GET r") == expected[operation].to_bytes(70_000, "little")
