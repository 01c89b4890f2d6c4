"""A long reply is encoded in short pieces, which together are its usual encoding."""

from __future__ import annotations

import pytest

from balsadb.protocol.reply import KeyedReply, MapReply, MultiReply, Pairs, Push, SetReply, Streamed
from balsadb.resp.encode import PIECE_BYTES, encode_pieces, encode_reply, encode_short

MANY = [b"%d" % number for number in range(30_000)]
PAIRS = [(item, 1.5) for item in MANY]
LONG = b"x" * (3 * PIECE_BYTES + 1)
REPLIES = [
    LONG,
    MANY,
    [1, LONG, None, [MANY, LONG]],
    [LONG[:1_000]] * 2_000,
    SetReply(MANY),
    Push([b"message", LONG]),
    MultiReply([MANY, LONG]),
    MapReply([*PAIRS, (LONG, LONG)]),
    Pairs([(LONG, 1.0), *PAIRS]),
    KeyedReply([(b"stream", [[item, [b"f", b"v"]] for item in MANY])]),
]


@pytest.mark.slow
@pytest.mark.parametrize("resp3", [False, True])
@pytest.mark.parametrize("number", range(len(REPLIES)))
def test_pieces_are_short_and_add_up_to_the_reply(number, resp3):
    reply = REPLIES[number]
    pieces = list(encode_pieces(reply, resp3))
    assert encode_short(reply, resp3) is None
    assert b"".join(pieces) == encode_reply(reply, resp3)
    assert max(map(len, pieces)) <= PIECE_BYTES


@pytest.mark.slow
@pytest.mark.parametrize("resp3", [False, True])
@pytest.mark.parametrize(
    ("kind", "items"), [(list, MANY), (SetReply, MANY), (MapReply, PAIRS), (Pairs, PAIRS)]
)
def test_a_streamed_reply_is_read_only_as_it_is_encoded(kind, items, resp3):
    starts = iter(range(0, len(items), 1_000))
    pieces = encode_pieces(
        Streamed(kind([]), len(items), (kind(items[at : at + 1_000]) for at in starts)), resp3
    )
    first = next(pieces) + next(pieces)
    assert starts.__length_hint__() == 29
    assert first + b"".join(pieces) == encode_reply(kind(items), resp3)
