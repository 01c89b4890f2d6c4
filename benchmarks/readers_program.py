"""The program that `readers.py` measures. A turn names a client, a URL, the readers and any victim."""

from __future__ import annotations

import asyncio
import ctypes
import multiprocessing
import os
import signal
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import cache, partial
from pkgutil import resolve_name
from typing import Any

import balsadb.redis.asyncio  # noqa: F401 (so that forked readers need not import it)
from turns import Work, serve

MAKERS = {
    "balsadb.redis": "balsadb.redis:from_url",
    "balsadb.redis.asyncio": "balsadb.redis.asyncio:from_url",
    "BlockingClerk": "balsadb:BlockingClerk",
    "Clerk": "balsadb:Clerk",
}
"""The others use redis-py."""
READS = 100
"""Of each reader in a step."""
KEY, VALUE = "key", b"v" * 256

_PR_SET_PDEATHSIG = 1
_loop = asyncio.new_event_loop()


@cache
def _connect(client: str, url: str, process: int) -> Any:
    return resolve_name(MAKERS.get(client, "redis:from_url"))(url)


def _end_with_parent() -> None:
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


@cache
def _processes(count: int) -> ProcessPoolExecutor:
    return ProcessPoolExecutor(count, multiprocessing.get_context("fork"), _end_with_parent)


@cache
def _store(url: str) -> None:
    _connect("balsadb.redis" if url.startswith("balsadb") else "redis-py", url, 0).set(KEY, VALUE)


def _check(value: object) -> None:
    if value != VALUE:
        sys.exit(f"a GET has returned {value!r:.200}")


def _read(client: str, url: str, reads: int) -> None:
    connection = _connect(client, url, os.getpid())
    for _ in range(reads):
        _check(connection.get(KEY))


async def _read_in_tasks(client: str, url: str, readers: int, reads: int) -> None:
    async def read() -> None:
        for _ in range(reads):
            _check(await connection.get(KEY))

    connection = _connect(client, url, os.getpid())
    await asyncio.gather(*[read() for _ in range(readers)])


def _step(client: str, url: str, readers: int, reads: int) -> None:
    if client in ("Clerk", "balsadb.redis.asyncio"):
        _loop.run_until_complete(_read_in_tasks(client, url, readers, reads))
    elif readers == 1:
        _read(client, url, reads)
    else:
        list(_processes(readers).map(_read, [client] * readers, [url] * readers, [reads] * readers))


def choose(client: str, url: str, count: str, victim: str = "") -> Work:
    """Return a step in which each reader makes `READS` reads, or one after the process `victim` is killed."""
    step = partial(_step, client, url, int(count))
    _store(url)
    if not victim:
        return Work(partial(step, READS), int(count) * READS)

    def kill() -> None:
        step(READS)
        os.kill(int(victim), signal.SIGKILL)

    return Work(partial(step, 1), prepare=kill)


if __name__ == "__main__":
    serve(choose)
