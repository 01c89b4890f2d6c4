"""Reads all data of a node, without the times in it."""

import re

from balsadb.resp.frames import decode_frame
from proxy.comparison.calls import DATABASES

_READS = {
    b"+string\r\n": [["GET"]],
    b"+hash\r\n": [["HGETALL"]],
    b"+list\r\n": [["LRANGE", 0, -1]],
    b"+set\r\n": [["SMEMBERS"]],
    b"+zset\r\n": [["ZRANGE", 0, -1, "WITHSCORES"]],
    b"+stream\r\n": [["XRANGE", "-", "+"], ["XINFO GROUPS"]],
}


def contents(operator):
    """Return the replies that describe each key, by database and key."""
    found = {}
    for database in DATABASES:
        keys = decode_frame(operator.ask_all([["SELECT", database], "KEYS *"])[1])
        for key, kind in zip(keys, operator.ask_all([["TYPE", key] for key in keys]), strict=True):
            reads = [[*name.split(), key, *rest] for name, *rest in _READS[kind]]
            ttl, *values = operator.ask_all([["TTL", key], *reads])
            found[database, key] = b"".join([kind, re.sub(rb":\d+", b"expires", ttl), *values])
    operator.do("SELECT 0")
    return found
