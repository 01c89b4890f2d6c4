"""What may differ between the proxy and a node. All else is equal byte for byte, for every user.

Always:

1. Client ids, addresses, and the contents of CLIENT LIST, CLIENT INFO, INFO, MONITOR and SLOWLOG.
2. HEARTBEAT and CLERK are refused before CLERK HELLO.
   EXEC aborts if the permission for a queued command was revoked.

With moves:

3. A monitor whose connection to a live node is cut is closed, and so are both ends of a
   CLIENT TRACKING REDIRECT, and a subscriber that is cut before its first position.
4. A RESP3 tracking client is told to flush its cache, and may miss single invalidations.
5. Waiters may change their order, and so may the patterns that match one message.
6. A client is closed if its password, or the permission for its SELECT, SETNAME or the like, was revoked.
   It may get -WRONGPASS or -NOAUTH first.
7. An administrative command in flight may get -UNKNOWN, and so may a ONCE of the client that is refused.
8. PUBLISH may count 0 subscribers if its reply was lost, and leaves out those that are moving.
9. A write gets -UNKNOWN if its session has ended and an attempt was lost as well. If it is a blocking one,
   its client is closed instead, so that a worker reconnects. This ends the seed.

Code that allows for one of these names it, as in "difference 5".
"""

import re

from balsadb.client.protocol.encoding import TIMEOUT_AT
from proxy.comparison.connection import CLOSED

REFUSED = "HEARTBEAT", "CLERK"
FLUSH = b">2\r\n$10\r\ninvalidate\r\n_\r\n"

_OF_NODE = (
    *(b"CLIENT ID", b"CLIENT INFO", b"CLIENT LIST", b"INFO", b"SLOWLOG"),
    *(b"TIME", b"SESSION OPEN"),  # these differ between any two nodes
)
_ID = re.compile(rb"(?<=\$2\r\nid\r\n:)\d+")


def normalized(command, reply):
    """Return a reply without difference 1."""
    name = command.name
    if name == b"HELLO":
        return _ID.sub(b"0", reply)
    return reply[:1] if name in _OF_NODE and not reply.startswith(b"-") else reply


def is_lost_session(reply):
    """Tell whether a reply is difference 9."""
    return reply.startswith(b"-UNKNOWN the session ended before the outcome could be learned")


def is_lost_pop(command, reply):
    """Tell whether a reply is difference 9 for a blocking write."""
    return reply == CLOSED and (command.name in TIMEOUT_AT or command.name == b"XREADGROUP")


def is_lost_refusal(command, expected, reply):
    """Tell whether a reply is difference 7 for a client's own ONCE or SESSION."""
    is_open = command.name == b"SESSION" or (command.name == b"ONCE" and expected.startswith(b"-"))
    return (is_open or command.name.startswith(b"SESSION ")) and reply.startswith(b"-UNKNOWN ")


def is_lost_count(command, expected, reply):
    """Tell whether a reply is difference 8."""
    return command.name in (b"PUBLISH", b"SPUBLISH") and expected.startswith(b":") and reply == b":0\r\n"


def fits_move(command, expected, reply):
    """Tell whether a reply is one of the differences 3 and 6 to 9, none of which acknowledges a write."""
    if reply == CLOSED or reply.startswith((b"-WRONGPASS", b"-NOAUTH")):
        return True
    return (
        is_lost_session(reply)
        or is_lost_refusal(command, expected, reply)
        or is_lost_count(command, expected, reply)
    )
