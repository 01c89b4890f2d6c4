"""How the programs here reach the server: by one URL, or by Sentinels when there are some.

The URL `balsadb://` means `balsadb.redis`.
"""

from __future__ import annotations

import os

from redis import Redis, asyncio
from redis.asyncio.sentinel import Sentinel as AsyncSentinel
from redis.sentinel import Sentinel

import balsadb.redis.asyncio
from kit.workers import note_run
from programs.place import SENTINELS, URL

IS_OURS = URL.startswith("balsadb")
AGAIN = "" if IS_OURS else "?retry_on_timeout=true"
"""At the end of a URL it lets redis-py send a command once more when the connection is lost, too."""


def connect() -> Redis:
    """Return a client as the manuals of these programs make it."""
    if SENTINELS:
        return Sentinel(SENTINELS).master_for("mymaster")
    return (balsadb.redis.Redis if IS_OURS else Redis).from_url(URL + AGAIN)


def connect_async() -> asyncio.Redis:
    """Return the same for asyncio."""
    if SENTINELS:
        return AsyncSentinel(SENTINELS).master_for("mymaster")
    return (balsadb.redis.asyncio.Redis if IS_OURS else asyncio.Redis).from_url(URL + AGAIN)


def note(number: int) -> None:
    """Note outside of the database that a task has run."""
    note_run(os.environ["RAN"], number)
