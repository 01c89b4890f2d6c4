"""The program that `everyday.py` measures. A turn names a call, a client, a URL and a side."""

from __future__ import annotations

import asyncio
import sys
from functools import cache
from typing import Any

import redis.asyncio

import balsadb.redis.asyncio
from everyday_calls import ASYNCIO, CALLS, CLERK
from report import REDIS
from turns import Work, serve

AWAITED = 5
"""The calls for each start of the event loop, which a real program keeps running."""

_loop = asyncio.new_event_loop()


@cache
def _connect(client: str, url: str) -> Any:
    if client == CLERK:
        return balsadb.BlockingClerk(url, timeout=60, decode_responses=True)
    library: Any = balsadb.redis if url.startswith("balsadb") else redis
    if client == ASYNCIO:
        library = library.asyncio
    return library.from_url(url, socket_timeout=60, decode_responses=True)


def choose(row: str, client: str, url: str, side: str) -> Work:
    """Return a call with the check of its answer. `side` is a build, or Redis."""
    call, connection = CALLS[row], _connect(client, url)
    send = call.in_redis if call.in_redis and side == REDIS else call.send

    def check(found: object) -> None:
        if not (call.answer(found) if callable(call.answer) else found == call.answer):
            sys.exit(f"{row} through {client} has returned {found!r:.200}")

    async def some() -> None:
        for _ in range(AWAITED):
            check(await send(connection))

    if client == ASYNCIO:
        return Work(lambda: _loop.run_until_complete(some()), AWAITED)
    return Work(lambda: check(send(connection)))


if __name__ == "__main__":
    serve(choose)
