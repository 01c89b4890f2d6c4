"""Of two reasons to refuse a command Redis names one, and so do we."""

from __future__ import annotations

import pytest

WRONG_TYPE = "-WRONGTYPE Operation against a key holding the wrong kind of value"


@pytest.mark.parametrize(
    ("command", "refusal"),
    [
        ("SWAPDB 16 x", "-ERR invalid second DB index"),
        ("XPENDING text g more", "-ERR syntax error"),
        ("XPENDING text g IDLE 1 - +", "-ERR syntax error"),
        ("XCLAIM text g me 0 x", WRONG_TYPE),
        ("XRANGE s - + COUNT x more", "-ERR value is not an integer or out of range"),
        (
            "XGROUP SETID s g 0 more",
            "-ERR unknown subcommand or wrong number of arguments for 'SETID'. Try XGROUP HELP.",
        ),
        ("XADD s 1-x a b c", "-ERR Invalid stream ID specified as stream command argument"),
        ("XADD s 0-0 a b c", "-ERR wrong number of arguments for 'xadd' command"),
        ("ZINTERCARD 0 z", "-ERR at least 1 input key is needed for 'zintercard' command"),
        ("BLPOP none 1e300", "-ERR timeout is out of range"),
    ],
)
def test_the_reason_is_that_of_redis(fed, command, refusal):
    fed.do("SET text x")
    assert fed.do(command) == refusal


def test_mget_has_no_value_of_a_key_that_is_no_string(fed):
    fed.batch("SET a 1", "RPUSH l 1")
    assert fed.read("MGET a l none") == [b"1", None, None]
