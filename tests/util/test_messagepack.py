"""How deep MessagePack may nest is a number, the same for every reader."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.util.messagepack import NESTING_MAX, Decoder, nests_deeply

scalars = (
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats() | st.binary() | st.text()
) | st.binary(min_size=250, max_size=300)
values = st.recursive(
    scalars | st.builds(msgspec.msgpack.Ext, st.integers(-128, 127), st.binary(max_size=20)),
    lambda inner: st.lists(inner, max_size=20) | st.dictionaries(st.text(max_size=3), inner, max_size=20),
)


def nested(value: object, levels: int) -> object:
    for level in range(levels):
        value = [b"\x91" * 40, value, 1] if level % 2 else {"a": 1, "b": value}
    return value


def depth(value: object) -> int:
    inner = value if isinstance(value, list) else value.values() if isinstance(value, dict) else None
    return 0 if not inner else 1 + max(map(depth, inner))


@pytest.mark.slow
@given(values, st.integers(0, NESTING_MAX + 2))
def test_what_counts_is_how_deep_it_is_and_not_how_long(value, levels):
    value = nested(value, levels)
    assert nests_deeply(msgspec.msgpack.encode(value)) == (depth(value) > NESTING_MAX)


@given(st.binary())
def test_any_bytes_are_decoded_or_refused(data):
    for text in (data, b"\x92\x90" + data, b"\x91" * 40 + data):
        try:
            Decoder(list).decode(text)
        except msgspec.MsgspecError:
            continue


def test_a_text_that_is_none_is_refused_as_everything_else():
    with pytest.raises(msgspec.MsgspecError):
        Decoder(str).decode(b"\xa2\xff\xfe")
