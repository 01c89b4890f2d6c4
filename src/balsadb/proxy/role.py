"""Makes a node's replies about its role those of a primary.

A proxy takes writes, and is the only address of its clients, some of which refuse a replica.
"""

from __future__ import annotations

import re
from typing import Final

TELL_ROLE: Final = frozenset([b"HELLO", b"INFO", b"ROLE"])

_IN_HELLO: Final = b"$4\r\nrole\r\n$7\r\nreplica\r\n"
_IN_ROLE: Final = re.compile(rb"\*5\r\n\$5\r\nslave\r\n.*(:\d+\r\n)", re.DOTALL)
_IN_INFO: Final = re.compile(rb"\r\nrole:slave\r\n(?:(?:master|slave)_[^\r]*\r\n)*")


def as_primary(name: bytes, reply: bytes) -> bytes:
    """Return the reply to a command of `TELL_ROLE`, without what only a replica says."""
    if name == b"HELLO":
        return reply.replace(_IN_HELLO, b"$4\r\nrole\r\n$6\r\nmaster\r\n", 1)
    if name == b"ROLE":
        found = _IN_ROLE.fullmatch(reply)
        return reply if found is None else b"*3\r\n$6\r\nmaster\r\n%b*0\r\n" % found[1]
    text, count = _IN_INFO.subn(b"\r\nrole:master\r\n", reply.partition(b"\r\n")[2], 1)
    return b"%b%d\r\n%b" % (reply[:1], len(text) - 2, text) if count else reply
