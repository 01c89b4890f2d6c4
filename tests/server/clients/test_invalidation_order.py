"""An invalidation precedes the replies that reflect its change, and follows those that don't."""

from __future__ import annotations

import pytest

from balsadb.replica.applying.touched import Touched
from server.client_rig import Rig

PUSH = b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"


def tracking(options: bytes = b""):
    """Return a rig and a client's two ends. The client has read `k` at index 5."""
    rig = Rig()
    connection, transport = rig.connect()
    connection.state.resp3 = True
    connection.data_received(b"CLIENT TRACKING ON %b\r\nGET k\r\n" % options)
    rig.registry.flush()
    finish(rig, 5)
    rig.registry.flush()
    transport.sent.clear()
    return rig, connection, transport


def finish(rig: Rig, index: int) -> None:
    """Answer the oldest read with the index that it has seen."""
    request = rig.requests.pop(0)
    request.seen_index, request.replies = index, [index]
    rig.registry.finished([request])


@pytest.mark.parametrize("options", [b"", b"BCAST"])
@pytest.mark.parametrize(
    ("seen", "sent"), [(5, b":5\r\n" + PUSH), (6, PUSH + b":6\r\n"), (None, PUSH + b":7\r\n")]
)
def test_a_read_in_flight(options, seen, sent):
    rig, connection, transport = tracking(options)
    connection.data_received(b"GET other\r\n")
    if seen:
        finish(rig, seen)
    rig.registry.tracking.tell([Touched(b"k", 6, None)])
    rig.registry.flush()
    if not seen:
        finish(rig, 7)
        rig.registry.flush()
    assert transport.sent == sent


def test_a_broadcast_of_changes_on_both_sides_of_a_read_is_sent_on_both():
    rig, connection, transport = tracking(b"BCAST")
    connection.data_received(b"GET k\r\n")
    finish(rig, 6)
    rig.registry.tracking.tell([Touched(b"k", 6, None), Touched(b"k", 7, None)])
    rig.registry.flush()
    assert transport.sent == PUSH + b":6\r\n" + PUSH
