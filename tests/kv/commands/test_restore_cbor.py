"""RESTORE of the JSON documents of Redis 8.8 and later, which are in CBOR."""

import json
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.kv.rdb.cbor import to_json
from balsadb.kv.rdb.reader import UNLIMITED, BadPayloadError
from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter
from balsadb.protocol.errors import CommandFailed
from kv.cbor_documents import CBOR, TEXT, head, payload, string, tagged
from kv.conftest import Fed


def convert(cbor, items_max=UNLIMITED, bytes_max=UNLIMITED):
    return to_json(cbor, WorkMeter(), items_max, bytes_max)


def restore(fed, cbor):
    return fed.do([b"RESTORE", b"k", b"0", payload(cbor), b"REPLACE"])


def test_a_document_is_restored_and_dumped_as_text(fed):
    assert restore(fed, CBOR) == "+OK"
    assert fed.read("JSON.GET k") == TEXT
    assert TEXT in fed.read("DUMP k")


@pytest.mark.parametrize("cbor", [CBOR, b"\xff", b"\x81" * 200])
def test_level_5_refuses_it_as_a_value_of_an_unknown_module(cbor):
    fed = Fed(5)
    fed.do("SET k before")
    assert restore(fed, cbor) == "-ERR Bad data format"
    assert fed.read("GET k") == b"before"


@pytest.mark.parametrize(
    ("cbor", "text"),
    [
        ("17", "23"),
        ("1a00000001", "1"),
        ("1bffffffffffffffff", "18446744073709551615"),
        ("3bffffffffffffffff", "-18446744073709551616"),
        ("c249010000000000000000", "18446744073709551616"),
        ("c349010000000000000000", "-18446744073709551617"),
        ("f98000", "-0.0"),
        ("f97bff", "65504.0"),
        ("f90001", "5.960464477539063e-8"),
        ("fa3dcccccd", "0.10000000149011612"),
        ("fb3fb999999999999a", "0.1"),
        ("83f4f5f6", "[false,true,null]"),
        ("65225c00c3a9", '"\\"\\\\\\u0000é"'),
        ("7f616160626263ff", '"abc"'),
        ("8380a060", '[[],{},""]'),
        ("9f019fff8102bfffff", "[1,[],[2],{}]"),
        ("bf7f6161ff9f01ff616202ff", '{"a":[1],"b":2}'),
        ("a2616101616102", '{"a":2}'),
        ("d9d9f7d829820102", "[1,2]"),
        ("d84040", "[]"),
        ("d8455f4101430002 00ff", "[1,2]"),
        ("da0001000046 c03f 20c0 cd3d", "[1.5,-2.5,0.10009765625]"),
    ],
)
def test_each_kind_of_item(fed, cbor, text):
    assert restore(fed, bytes.fromhex(cbor)) == "+OK"
    assert fed.read("JSON.GET k").decode() == text


LAYOUTS = {
    first + at: order + letter
    for first, order, letters in [
        (64, ">", "BHIQ"),
        (68, "<", "BHIQ"),
        (72, ">", "bhiq"),
        (77, "<", "hiq"),
        (80, ">", "efd"),
        (84, "<", "efd"),
    ]
    for at, letter in enumerate(letters)
}


@pytest.mark.parametrize(("tag", "layout"), LAYOUTS.items())
def test_each_typed_array(tag, layout):
    bits = 8 * struct.calcsize(layout)
    if layout[1] in "efd":
        numbers = [0.5, -1.25, 65504.0]
    else:
        numbers = [1, 2**bits - 1] if layout[1].isupper() else [1, -(2 ** (bits - 1)), 2 ** (bits - 1) - 1]
    numbers *= 300
    data = b"".join(struct.pack(layout, number) for number in numbers)
    assert convert(tagged(tag, data)).decode() == json.dumps(numbers, separators=(",", ":"))


@pytest.mark.parametrize(
    ("number", "text"),
    [
        ("c0004", b"[-2.5]"),
        ("3ffb999999999999999999999999999a", b"[0.1]"),
        ("8", b"[-0.0]"),
        ("3bcd", b"[5e-324]"),
        ("3bcc", b"[0.0]"),
        ("3bcc1", b"[5e-324]"),
        ("43fefffffffffffff", b"[1.7976931348623157e308]"),
    ],
)
def test_a_float128_is_rounded(number, text):
    data = bytes.fromhex(number.ljust(32, "0"))
    assert convert(tagged(83, data)) == convert(tagged(87, data[::-1])) == text


@pytest.mark.parametrize(
    ("cbor", "said"),
    [
        ("", "ends too early"),
        ("0101", "behind the document"),
        ("9bffffffffffffffff01", "ends too early"),
        ("bbffffffffffffffff", "ends too early"),
        ("7bffffffffffffffff61", "ends too early"),
        ("d8555bffffffffffffffff", "ends too early"),
        ("9f01", "ends too early"),
        ("8201ff", "array or object ends too early"),
        ("bf6161ff", "item 0xff"),
        ("4161", "item 0x41"),
        ("f7", "item 0xf7"),
        ("1c", "begin with 0x1c"),
        ("1f", "begin with 0x1f"),
        ("7f7fffff", "begin with 0x7f"),
        ("7f4161ff", "chunk of another type"),
        ("7f61c361a9ff", "not UTF-8"),
        ("63eda080", "not UTF-8"),
        ("a10102", "not a string"),
        ("f97e00", "not finite"),
        ("d85442007c", "not finite"),
        ("da0001000042807f", "not finite"),
        ("d85350" + "7fff".ljust(32, "0"), "not finite"),
        ("d85350" + "43fe".ljust(32, "f"), "not finite"),
        ("d85543000000", "within a number"),
        ("d84c40", "tag 76 is unknown"),
        ("d85580", "no byte string"),
        ("c2590101" + "01" * 257, "more than 256 bytes"),
    ],
    ids=lambda value: value[:24],
)
def test_a_bad_document_is_refused(fed, cbor, said):
    with pytest.raises(BadPayloadError, match=said):
        convert(bytes.fromhex(cbor))
    assert restore(fed, bytes.fromhex(cbor)) == "-ERR Bad data format"
    assert fed.read("EXISTS k") == 0


@pytest.mark.parametrize("innermost", [b"\x80", b"\xa0", tagged(64, b"\1")])
def test_nesting_is_limited_as_in_json_text(fed, innermost):
    assert restore(fed, b"\x81" * 127 + innermost) == "+OK"
    for depth in (128, 100_000):
        assert restore(fed, b"\x81" * depth + innermost) == "-ERR JSON may be nested 128 levels deep"


def test_the_members_and_the_text_are_limited():
    assert convert(CBOR, items_max=8, bytes_max=len(TEXT)) == TEXT
    with pytest.raises(CommandFailed, match="more than 7 elements"):
        convert(CBOR, items_max=7)
    with pytest.raises(CommandFailed, match=f"may have {len(TEXT) - 1} bytes"):
        convert(CBOR, bytes_max=len(TEXT) - 1)


@pytest.mark.parametrize("shift", range(4))
def test_a_long_string_may_be_cut_within_a_character(shift):
    text = "a" * shift + "😀" * UNIT_BYTES
    assert json.loads(convert(string(text))) == text


@pytest.mark.parametrize(
    "cbor",
    [
        b"\x9f" + bytes(2_000) + b"\xff",
        b"\xd8\x29" * 1_000 + b"\0",
        tagged(64, bytes(40_000)),
        string("a" * 2**23),
    ],
    ids=["items", "tags", "typed array", "string"],
)
def test_a_long_conversion_can_be_suspended(cbor):
    pauses = []
    to_json(cbor, WorkMeter(lambda: pauses.append(1)), UNLIMITED, UNLIMITED)
    assert len(pauses) > 10


def encoded(value):
    match value:
        case None | bool():
            return {False: b"\xf4", True: b"\xf5", None: b"\xf6"}[value]
        case int():
            return head(0, value) if value >= 0 else head(1, -1 - value)
        case float():
            return b"\xfb" + struct.pack(">d", value)
        case str():
            return string(value)
        case list():
            return head(4, len(value)) + b"".join(map(encoded, value))
    return head(5, len(value)) + b"".join(string(name) + encoded(member) for name, member in value.items())


SCALARS = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(2**64), 2**64 - 1),
    st.floats(allow_nan=False, allow_infinity=False),
    st.text(),
)


@given(
    st.recursive(SCALARS, lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner), max_leaves=20)
)
def test_any_document_arrives_unchanged(value):
    assert repr(json.loads(convert(encoded(value)))) == repr(value)
