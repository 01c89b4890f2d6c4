"""Notices that the client of a long read has gone, so that the read can stop (rule R6).

The transport reports nothing while reading is paused, as it is behind a pipeline. So the kernel is asked.
"""

from __future__ import annotations

import asyncio
import select
from typing import Final

from balsadb.replica.requests.request import ConnectionOrder
from balsadb.server.clients.net.base import Client

IS_ABANDONED: Final = "is_abandoned"
"""For a transport without a socket, the name of the `get_extra_info` that tells if its client has gone."""

# Only Linux has POLLRDHUP. macOS reports a half-close as POLLHUP.
_INPUT_ENDED: Final[int] = getattr(select, "POLLRDHUP", select.POLLHUP)
_BROKEN: Final = (select.POLLERR | select.POLLHUP) & ~_INPUT_ENDED


def check_departure(order: ConnectionOrder, now_ms: int) -> None:
    """Record in `order` whether its client has closed the connection, or its sending side."""
    client = order.owner
    if order.is_closed or not isinstance(client, Client):
        return
    transport = client.transport
    if transport is None or transport.is_closing() or transport.get_extra_info(IS_ABANDONED):
        order.is_closed = True
        return
    events = _poll(transport)
    has_ended = events & _INPUT_ENDED
    # Our own clients never half-close, and TLS can't.
    may_half_close = not client.state.tag and transport.get_extra_info("ssl_object") is None
    if events & _BROKEN or (has_ended and not may_half_close):
        order.is_closed = True
    elif has_ended or client.state.has_left:
        order.left_ms = order.left_ms or now_ms


def _poll(transport: asyncio.Transport) -> int:
    socket = transport.get_extra_info("socket")
    if socket is None:
        return 0
    if socket.fileno() < 0:
        return _BROKEN
    poll = select.poll()
    poll.register(socket.fileno(), _INPUT_ENDED)
    return sum(events for _, events in poll.poll(0))
