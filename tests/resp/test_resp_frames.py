"""`ReplyFramer` finds the ends of replies, however the input is split."""

import random

import pytest

from balsadb.errors import ProtocolError
from balsadb.protocol.reply import ErrorReply
from balsadb.resp import frames
from balsadb.resp.decode import ReplyParser
from balsadb.resp.encode import encode_reply
from balsadb.resp.frames import ReplyFramer

LEAVES = b"+OK|:-7|_|#t|,1.5|(123|$-1|*-1|*0|$0\r\n|$6\r\n\r\n*1\r\n|=7\r\ntxt:abc".split(b"|")


def draw(rng, depth=0):
    if depth > 3 or rng.random() < 0.6:
        return rng.choice([*LEAVES, b"-ERR inside"] if depth else LEAVES) + b"\r\n"
    kind, count = rng.choice([b"*", b"~", b">", b"%"]), rng.randrange(4)
    return b"%b%d\r\n" % (kind, count) + b"".join(
        draw(rng, depth + 1) for _ in range(count * (1 + (kind == b"%")))
    )


def test_replies_come_out_as_they_went_in():
    rng = random.Random(0)
    for _ in range(500):
        replies = [draw(rng) for _ in range(5)]
        data, size, framer = b"".join(replies), rng.choice([1, 2, 3, 7, 1000]), ReplyFramer()
        assert [
            one for at in range(0, len(data), size) for one in framer.feed(data[at : at + size])
        ] == replies
        assert framer.buffered_bytes == 0


def test_runs_of_strings_are_framed_and_parsed_as_single_values_are():
    rng = random.Random(0)
    odd = [None, 7, b"", b"\r\n", b"a\r\n$1\r\nb", b"$1", b"\r", bytes(9000), [b"x"] * 7]
    for _ in range(300):
        share = rng.choice([0, 0.001, 0.1])
        values = [
            [rng.choice(odd) if rng.random() < share else bytes(rng.randrange(40)) for _ in range(length)]
            for length in rng.choices([0, 5, 6, 7, 50, 3000], [5, 5, 5, 5, 5, 1], k=3)
        ]
        values.insert(rng.randrange(4), b"lone")
        replies = [encode_reply(value, False) for value in values]
        data, size = b"".join(replies), rng.choice([7, 100, 4096, 10**6])
        for reader, wanted in (ReplyFramer(), replies), (ReplyParser(), values):
            assert [
                one for at in range(0, len(data), size) for one in reader.feed(data[at : at + size])
            ] == wanted
            assert reader.buffered_bytes == 0


def test_only_an_outermost_error_is_decoded():
    error, array = ReplyFramer().feed(b"-ERR no\r\n*1\r\n-ERR no\r\n")
    assert (type(error), error.text, array) == (ErrorReply, b"ERR no", b"*1\r\n-ERR no\r\n")


@pytest.mark.parametrize(
    "data",
    [b"HTTP/1.1 400\r\n", b"\r\n", b"$x\r\n", b"$-2\r\n", b"*99999999999\r\n", b"$99999999999\r\n"],
)
def test_anything_else_is_refused(data):
    with pytest.raises(ProtocolError):
        ReplyFramer().feed(data)


@pytest.mark.patches
def test_a_line_may_be_as_long_as_a_string(monkeypatch):
    monkeypatch.setattr(frames, "BULK_BYTES_MAX", 200_000)
    framer, part = ReplyFramer(), b"+" * 70_000
    assert [framer.feed(data) for data in (part, part, b"\r", b"\n")] == [[], [], [], [part * 2 + b"\r\n"]]
    with pytest.raises(ProtocolError):
        [framer.feed(part) for _ in range(3)]
