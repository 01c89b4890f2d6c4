"""What replies that a client does not read take of memory.

They wait as references to values, and a value that several replies share is there once. So they are weighed
by the objects that they keep alive, which takes a look at each; that is done only while a client does not
read.
"""

from __future__ import annotations

from collections.abc import Iterable

from balsadb.kv.protocol.reply_size import ITEM_BYTES, held_bytes
from balsadb.replica.request import Request


def unread_bytes(waiting: Iterable[bytes | Request]) -> int:
    """Return the bytes of everything that stands in line, encoded or not."""
    seen: set[int] = set()
    size = 0
    for item in waiting:
        if isinstance(item, bytes):
            size += ITEM_BYTES + len(item)
        elif item.replies is not None:
            size += sum(held_bytes(reply, seen) for reply in item.replies)
    return size
