"""A client or a proxy whose clock almost stands still, so that a slow machine adds no work.

    python benchmarks/counted_client.py SERVER [LISTEN]

`client_loads.py` runs this under callgrind, also with earlier releases, so it uses only public interfaces.
Each line of standard input is `MARK` or the name of a load to run, and is answered by an empty line. With
LISTEN the process is a proxy.
"""

from __future__ import annotations

import asyncio
import gc
import itertools
import os
import sys
import threading
import time
from collections.abc import Callable
from functools import cache
from pkgutil import resolve_name
from typing import Any, NamedTuple

import uvloop

from counted_cluster import MARK, VALUE, make_loop

KEY = "key00000"
DEPTH = 16
LIST = "list"
ELEMENTS = [b"event:%d" % number for number in range(1000)]


class Library(NamedTuple):
    """A client library, and the names by which it differs from the others."""

    maker: str
    is_async: bool
    write: str
    send: str
    pipeline_options: dict[str, bool]


LIBRARIES = {
    "BlockingClerk": Library("balsadb:BlockingClerk", False, "put", "run", {}),
    "asyncio Clerk": Library("balsadb:Clerk", True, "put", "run", {}),
    "balsadb.redis": Library("balsadb.redis:Redis.from_url", False, "set", "execute", {"transaction": False}),
    "balsadb.redis.asyncio": Library(
        "balsadb.redis.asyncio:Redis.from_url", True, "set", "execute", {"transaction": False}
    ),
}


class Calls(NamedTuple):
    """In each round, a client makes one call, or `depth` calls in a pipeline."""

    library: Library
    method: str
    depth: int
    rounds: int


CALLS = {
    f"{name}: {method}, {shape}": Calls(library, method, depth, rounds)
    for name, library in LIBRARIES.items()
    for method in (library.write, "get")
    for shape, depth, rounds in (("alone", 1, 32), (f"{DEPTH} pipelined", DEPTH, 4))
} | {f"{name}: lrange of 1,000": Calls(library, "lrange", 1, 2) for name, library in LIBRARIES.items()}


@cache
def connect(maker: str, server: str) -> Any:
    """Return the one client of a library."""
    return resolve_name(maker)(f"redis://{server}")


def make_round(calls: Calls, client: Any) -> Callable[[], Any]:
    """Return a function that makes the calls of one round."""
    arguments = {"get": (KEY,), "lrange": (LIST, 0, -1)}.get(calls.method, (KEY, VALUE))

    def pipelined() -> Any:
        batch = client.pipeline(**calls.library.pipeline_options)
        for _ in range(calls.depth):
            getattr(batch, calls.method)(*arguments)
        return getattr(batch, calls.library.send)()

    return pipelined if calls.depth > 1 else lambda: getattr(client, calls.method)(*arguments)


async def run(calls: Calls, server: str) -> None:
    """Run the rounds of a load, and check their results."""
    one_round = make_round(calls, connect(calls.library.maker, server))
    result = {"get": VALUE, "lrange": ELEMENTS, "put": None, "set": True}[calls.method]
    expected = [result] * calls.depth if calls.depth > 1 else result
    for _ in range(calls.rounds):
        found = await one_round() if calls.library.is_async else one_round()
        assert found == expected, found


def obey(server: str) -> None:
    """Follow the lines of standard input, and end the process when it is closed."""
    loop = asyncio.new_event_loop()
    for line in map(str.strip, sys.stdin):
        if line == MARK:
            gc.freeze()  # a full collection would visit all that was imported
            getattr(os, MARK)()
        else:
            loop.run_until_complete(run(CALLS[line], server))
        print(flush=True)
    os._exit(0)


def be_client(server: str) -> None:
    """Let each reading of the clock add a microsecond."""
    time.monotonic = itertools.count(1000.0, 1e-6).__next__
    obey(server)


def be_proxy(server: str, listen: str) -> None:
    """Run `balsadb proxy` on a loop whose timers never fire."""
    loop = make_loop()
    uvloop.new_event_loop = lambda: loop
    threading.Thread(target=obey, args=(server,), daemon=True).start()
    sys.argv[1:] = "proxy", "--servers", server, "--listen", listen
    resolve_name("balsadb.cli.main:main")()


if __name__ == "__main__":
    if len(sys.argv) > 2:
        be_proxy(*sys.argv[1:])
    else:
        be_client(sys.argv[1])
