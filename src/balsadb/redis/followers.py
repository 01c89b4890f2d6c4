"""Asks the followers to confirm a read on the direct path, and waits for them."""

from __future__ import annotations

from time import monotonic

from balsadb.client.core.shard.followers import WAIT_SECONDS, Followers
from balsadb.client.protocol.handshake import ASK_FOR_TERM
from balsadb.redis.sockets import Driver


def ask_followers(followers: Followers, driver: Driver) -> None:
    """Call this once the read is written."""
    for number in followers.links:
        driver.write(number, ASK_FOR_TERM, WAIT_SECONDS)


async def await_followers(followers: Followers, driver: Driver) -> None:
    """Call this once the leader has replied, or has failed to."""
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
