"""LCS, against a real Redis."""

from __future__ import annotations

import random

from redis import Redis

from balsadb.kv.commands.strings.lcs import LENGTH_MAX


def test_lcs_answers_as_redis_does(fed, redis_port):
    chance = random.Random(7)
    with Redis(port=redis_port, protocol=3) as redis:
        for _ in range(150):
            for key in ("a", "b"):
                value = "".join(chance.choices("abcd"[: chance.randint(1, 4)], k=chance.randint(1, 60)))
                redis.set(key, value)
                fed.do(f"SET {key} {value}")
            for options in ("", " LEN", " IDX", " IDX WITHMATCHLEN", " IDX MINMATCHLEN 3"):
                expected = redis.execute_command(*f"LCS a b{options}".split())
                assert fed.read(f"LCS a b{options}") == expected


def test_refusals(fed):
    fed.batch("SET a ohmytext", "LPUSH l x", "SETRANGE long 16384 x")
    assert fed.read("LCS a none") == b""
    assert fed.read("LCS none a LEN") == 0
    assert fed.read("LCS a l") == "-ERR The specified keys must contain string values"
    assert fed.read("LCS a a LEN IDX").startswith("-ERR If you want both")
    assert fed.read("LCS a a BOTH") == "-ERR syntax error"
    assert fed.read("LCS a long") == f"-ERR LCS compares strings of up to {LENGTH_MAX} bytes"
