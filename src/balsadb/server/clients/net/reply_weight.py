"""Measures the memory of replies that a client has not read.

Queued replies are references to values, and a value that several replies share counts once. Measuring visits
every object that the replies reference, so it is done only for clients whose write buffer is full.
"""

from __future__ import annotations

from collections.abc import Iterable

from balsadb.kv.protocol.reply_size import ITEM_BYTES, held_bytes
from balsadb.replica.requests.request import Request
from balsadb.server.clients.services.fan_out import Unencoded


def unread_bytes(waiting: Iterable[bytes | Request | Unencoded]) -> tuple[int, int]:
    """Return the total bytes of a client's queued replies, and the most that belong to one request."""
    seen: set[int] = set()
    size = largest = 0
    for item in waiting:
        if not isinstance(item, Request):
            size += ITEM_BYTES + len(item)
        elif item.replies is not None:
            held = sum(held_bytes(reply, seen) for reply in item.replies)
            size, largest = size + held, max(largest, held)
    return size, largest
