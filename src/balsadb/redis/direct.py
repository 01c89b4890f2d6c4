"""Waits for the replies on the direct path."""

from __future__ import annotations

from time import monotonic
from typing import Final

from balsadb.client.core.shard.direct import DirectPath
from balsadb.redis.inbox import Inbox
from balsadb.redis.interruptions import pass_on_interruption
from balsadb.redis.sockets import Driver

DIRECT_SECONDS: Final = 0.05
"""How long a caller waits for the replies, before the core takes the commands over."""


async def receive_directly(path: DirectPath, driver: Driver, inbox: Inbox, count: int, decodes: bool) -> bool:
    """Make `count` replies ready in the inbox, if all succeed soon. Tell whether they have."""
    is_whole = None
    try:
        while is_whole is None and (data := await driver.main.read(DIRECT_SECONDS)):
            path.received.append(data)
            is_whole = inbox.parse(data, count, decodes)
            if is_whole is None and monotonic() > path.used_at + DIRECT_SECONDS:
                break
    except OSError as error:  # the core finds the connection closed
        pass_on_interruption(error)
    with driver.lock:
        if not (is_whole and path.commands):  # another thread may have closed the connection
            return False
        inbox.accept(path.succeeded(monotonic()))
    return True
