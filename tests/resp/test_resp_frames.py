"""`ReplyFramer` finds the ends of replies, however the input is split."""

import random

import pytest

from balsadb.errors import ProtocolError
from balsadb.kv.protocol.reply import ErrorReply
from balsadb.resp import frames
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


def test_one_reply_is_told_from_a_part_from_more_and_from_a_push():
    rng = random.Random(0)
    for reply in [draw(rng) for _ in range(100)]:
        data = reply + draw(rng)
        ends = [end for end in range(1, len(data) + 1) if frames.is_one_reply(data[:end])]
        assert ends == ([] if reply.startswith(b">") else [len(reply)])
    assert not any(map(frames.is_one_reply, [b"-ERR no\r\n", b"HTTP/1.1 400\r\n", b"+", b"$-2\r\n"]))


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
