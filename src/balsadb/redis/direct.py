"""Waits for the replies on the direct path."""

from __future__ import annotations

from time import monotonic
from typing import Final

from balsadb.client.core.shard.direct import DirectPath
from balsadb.client.core.shard.followers import WAIT_SECONDS, Followers
from balsadb.client.protocol.handshake import ASK_FOR_TERM
from balsadb.redis.inbox import Inbox
from balsadb.redis.interruptions import pass_on_interruption
from balsadb.redis.sockets import Driver

DIRECT_SECONDS: Final = 0.05
"""How long a caller waits for the replies, before the core takes the commands over."""


def ask_followers(path: DirectPath | None, driver: Driver) -> None:
    """Ask the followers to confirm the read that was just sent, if they are to."""
    if path is not None and path.header:
        for number in path.followers.links:
            driver.write(number, ASK_FOR_TERM, WAIT_SECONDS)


async def _await_followers(followers: Followers, driver: Driver) -> None:
    now = monotonic()
    followers.replied(now)
    end = now + WAIT_SECONDS
    while followers.awaited:
        number = min(followers.awaited)
        data = await driver.read(number, WAIT_SECONDS) if now < end else None
        now = monotonic()
        with driver.lock:
            if data:
                driver.core.received(number, data, now)
            else:
                followers.fail(now)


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
    if path.header:
        await _await_followers(path.followers, driver)
    with driver.lock:
        if not (is_whole and path.commands and path.is_confirmed):
            return False
        inbox.accept(path.succeeded(monotonic()))
    return True
