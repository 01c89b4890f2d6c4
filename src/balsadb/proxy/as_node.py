"""Makes the proxy look like a node to one of our own clients, which begins with CLERK HELLO.

Such a client has a session of its own, and needs what docs/architecture/client.md lists under "Our own
clients". It is told no members and no shards, so it stays with the proxy.
"""

from __future__ import annotations

from os import urandom
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.core.waiting import NULLS
from balsadb.client.protocol.encoding import Kind, bulk

BEAT_SECONDS: Final = 0.2
"""The interval between two heartbeats, as at a node."""

_AS_IT_IS: Final = b"\0"
"""Marks an error that gets no tag. No reply begins with it."""
_SENT_AGAIN: Final = b"-UNKNOWN the proxy has sent it to another node; the command may have been applied\r\n"


class AsNode:
    """The tag and the heartbeats of one client."""

    def __init__(self) -> None:
        self.heartbeat = b""
        """An encoded heartbeat; empty if the client has asked for none."""
        self._tag = urandom(8).hex().encode()  # random, so that no script can imitate it (rule S11)

    def run(self, argv: list[bytes]) -> bytes:
        """Return the reply to CLERK or HEARTBEAT outside MULTI; empty if only a node has the command."""
        if argv == [b"CLERK", b"HELLO"]:
            return b"*3\r\n%b*0\r\n$-1\r\n" % bulk(self._tag)
        if argv == [b"HEARTBEAT"]:
            text = b"HEARTBEAT " + self._tag
            self.heartbeat = b"-%b\r\n" % text
            return bulk(text)
        return b"+OK\r\n" if argv == [b"CLERK", b"DISCARD"] else b""

    def answer(self, call: Call, replies: list[bytes]) -> list[bytes]:
        """Return the replies of a finished call as a node gives them, for `encode`."""
        if call.is_answered or (call.error is None and call.before):
            return [_AS_IT_IS + one if one.startswith(b"-") else one for one in replies]
        if call.error is None and replies:
            if call.command.name == b"WATCH":
                return [call.reply]  # the revisions
            if is_sent_again(call) and call.reply in NULLS:
                return [_SENT_AGAIN]
        return replies

    def encode(self, replies: list[bytes], monitors: bool) -> bytes:
        """Join replies, and tag the lines of MONITOR and all errors but a command's own."""
        parts: list[bytes] = []
        for one in replies:
            if one.startswith(b"-") or (monitors and one.startswith(b"+") and one[1:2].isdigit()):
                parts.append(b"%b%b %b" % (one[:1], self._tag, one[1:]))
            else:
                parts.append(one.removeprefix(_AS_IT_IS))
        return b"".join(parts)


def is_sent_again(call: Call) -> bool:
    """Tell whether a command in the client's session has had several attempts.

    If it blocks, only the client knows when its timeout passes, and can make sure that no earlier attempt
    pops an element later.
    """
    return call.kind is Kind.WRAPPED and call.wait is not None and call.wait.sent_at > call.first_sent
