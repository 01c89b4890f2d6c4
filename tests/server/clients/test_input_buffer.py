"""Input whose turn has not come: what is taken out is what was put in."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from balsadb.server.clients.net.input_buffer import PIECE_BYTES, InputBuffer

SIZES = st.integers(0, 3 * PIECE_BYTES)


@given(st.lists(st.tuples(SIZES, SIZES), max_size=20))
def test_what_is_taken_out_is_what_was_put_in(steps):
    waiting, put, taken = InputBuffer(), b"", b""
    for number, (more, size) in enumerate(steps):
        data = bytes([number]) * more
        waiting.add(data)
        put += data
        assert waiting.joined() == put[len(taken) :]
        part = waiting.cut(size)
        assert len(part) <= size
        assert part or not size or len(taken) == len(put)
        taken += part
        assert waiting.length == len(put) - len(taken)
    while part := waiting.cut(1000):
        taken += part
    assert taken == put


def test_bytes_that_come_one_by_one_take_few_pieces():
    waiting = InputBuffer()
    for _ in range(10 * PIECE_BYTES):
        waiting.add(b"x")
    assert len(waiting._pieces) <= 12
    waiting.clear()
    assert (waiting.length, waiting.cut(9), waiting.joined()) == (0, b"", b"")
